// Continues a search that has stopped at the limit of one request, by following the page's own link.
// It is served at the end of console.js.

/** So a forgotten tab does not read a large topic to its end. */
const SEARCH_REQUESTS_MAX = 100;

/**
 * Adds the matches, the progress and the warnings of a later page to those that are shown.
 * @param {HTMLElement} records
 * @param {Document} page
 */
function addMatches(records, page) {
  const rows = records.querySelector("tbody");
  if (rows) rows.append(...page.querySelectorAll("#records tbody tr"));
  else records.querySelector(".empty")?.replaceWith(...page.querySelectorAll("#records > :is(.scroll, .empty)"));
  records.querySelector("#record-count")?.replaceChildren(String(records.querySelectorAll("tbody tr").length));

  const counts = [records, page].map((it) => it.querySelector("[data-read]"));
  const read = counts.reduce((sum, it) => sum + Number(it?.getAttribute("data-read")), 0);
  counts[1]?.setAttribute("data-read", String(read));
  counts[1]?.replaceChildren(read.toLocaleString("en-US"));
  records.querySelector("#search-progress")?.replaceWith(...page.querySelectorAll("#search-progress"));

  const next = page.querySelector("#search-next")?.getAttribute("href");
  if (next) records.querySelector("#search-next")?.setAttribute("href", next);
  else records.querySelector("#search-next")?.remove();

  const shown = [...document.querySelectorAll("main .notice")].map((it) => it.textContent);
  for (const notice of page.querySelectorAll("main .notice")) {
    notice.removeAttribute("id");
    if (!shown.includes(notice.textContent)) records.before(notice);
  }
}

/**
 * Searches until the page is full or nothing is left. Returns how it has ended.
 * @param {HTMLElement} records
 * @param {AbortSignal} stopped
 */
async function continueSearch(records, stopped) {
  let page = document;
  for (let requests = 0; ; requests++) {
    const next = records.querySelector("#search-next")?.getAttribute("href");
    const wanted = Number(page.querySelector("[data-wanted]")?.getAttribute("data-wanted") ?? 0);
    if (!next) return "The search has ended.";
    if (records.querySelectorAll("tbody tr").length >= wanted) return "There may be more matches.";
    if (requests === SEARCH_REQUESTS_MAX) return `Stopped after ${requests} requests.`;
    const response = await fetch(next, { signal: AbortSignal.any([stopped, AbortSignal.timeout(30_000)]) });
    if (response.redirected) return "Stopped, because the session has ended.";
    page = new DOMParser().parseFromString(await response.text(), "text/html");
    if (!page.getElementById("search-progress")) {
      return `Stopped: ${page.querySelector("main [role=alert]")?.textContent ?? `status ${response.status}`}`;
    }
    showTimes(page);
    addMatches(records, page);
  }
}

document.addEventListener("DOMContentLoaded", async () => {
  const [records, state, stop] = ["records", "search-state", "search-stop"].map((id) => document.getElementById(id));
  if (!records || !state || !stop) return;
  const search = new AbortController();
  stop.addEventListener("click", () => search.abort());
  state.textContent = "Searching…";
  state.textContent = await continueSearch(records, search.signal).catch(() =>
    search.signal.aborted ? "Stopped." : "Stopped, because the console does not respond.",
  );
  if (document.activeElement === stop) state.focus();
  stop.remove();
});
