// Refreshes live pages, copies command lines, and switches the theme and the time zone.
// Every page works without it. It never parses a record: it moves only what the server has rendered.

const root = document.documentElement;
root.classList.add("script");

/**
 * Reads or writes a choice of the user. Browsers can forbid their storage.
 * @param {"theme" | "zone"} name
 * @param {string} [value]
 */
function remember(name, value) {
  try {
    if (value) localStorage.setItem(name, value);
    root.dataset[name] = localStorage.getItem(name) ?? "";
  } catch {
    root.dataset[name] = value ?? "";
  }
}
remember("theme");
remember("zone");

/**
 * Writes times in the chosen zone, in a form that the fields for times accept.
 * @param {ParentNode} within
 */
function showTimes(within) {
  const isLocal = root.dataset.zone === "local";
  for (const time of within.querySelectorAll("time[datetime]")) {
    const at = new Date(time.getAttribute("datetime") ?? "");
    if (Number.isNaN(at.getTime())) continue;
    const offset = isLocal ? -at.getTimezoneOffset() * 60_000 : 0;
    const clock = new Date(at.getTime() + offset).toISOString().slice(0, -1).replace("T", " ");
    const zone = (offset < 0 ? "-" : "+") + new Date(Math.abs(offset)).toISOString().slice(11, 16);
    time.textContent = `${clock} ${isLocal ? zone : "UTC"}`;
  }
}

/**
 * Adds a button that is on or off. It is outside `main`, so refreshes leave it alone.
 * @param {string} label
 * @param {boolean} isOn
 * @param {(isOn: boolean) => void} apply
 */
function addSwitch(label, isOn, apply) {
  const button = document.createElement("button");
  Object.assign(button, { type: "button", className: "small", textContent: label, ariaPressed: `${isOn}` });
  button.addEventListener("click", () => {
    button.ariaPressed = `${button.ariaPressed !== "true"}`;
    apply(button.ariaPressed === "true");
  });
  document.getElementById("theme")?.before(button);
}

document.addEventListener("DOMContentLoaded", () => {
  showTimes(document);
  if (document.querySelector("main[data-refresh]")) {
    addSwitch("Pause", false, (isOn) => root.classList.toggle("paused", isOn));
  }
  addSwitch("Local time", root.dataset.zone === "local", (isOn) => {
    remember("zone", isOn ? "local" : "utc");
    showTimes(document);
  });
});

document.addEventListener("click", (event) => {
  const button = event.target;
  if (!(button instanceof HTMLButtonElement)) return;
  if (button.id === "theme") {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    remember("theme", (root.dataset.theme || system) === "dark" ? "light" : "dark");
  } else if (button.classList.contains("copy") && button.previousElementSibling) {
    // Without HTTPS there is no clipboard, so the text is at least selected.
    getSelection()?.selectAllChildren(button.previousElementSibling);
    navigator.clipboard?.writeText(button.previousElementSibling.textContent ?? "").then(
      () => button.replaceChildren("Copied"),
      () => button.replaceChildren("Selected"),
    );
  }
});

/**
 * Makes `shown` equal to `fresh`, and keeps the elements that stay. So the focus, scroll positions
 * and what is being typed survive.
 * @param {Element} shown
 * @param {Element} fresh
 */
function patch(shown, fresh) {
  for (const name of new Set([...shown.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || value === shown.getAttribute(name)) continue;
    if (value === null) shown.removeAttribute(name);
    else shown.setAttribute(name, value);
  }
  const old = [...shown.childNodes];
  const wanted = [...fresh.childNodes];
  wanted.forEach((node, index) => {
    const own = old[index];
    if (!own) shown.append(node);
    else if (own.isEqualNode(node)) return;
    else if (!(own instanceof Element && node instanceof Element)) own.replaceWith(node);
    else if (own.tagName === node.tagName && own.id === node.id) patch(own, node);
    else own.replaceWith(node);
  });
  for (const node of old.slice(wanted.length)) node.remove();
}

/** @param {HTMLElement} main */
async function refresh(main) {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(20_000) });
  // The session has ended.
  if (response.redirected) return location.assign(response.url);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (root.classList.contains("paused")) return;
  showTimes(page);
  const fresh = page.querySelector("main");
  if (!fresh) throw new Error(`no page, but status ${response.status}`);
  // In a live tail, the focused record would move away.
  if (main.querySelector("table.records :focus")) return;
  patch(main, fresh);
  document.title = page.title;
}

document.addEventListener("DOMContentLoaded", async () => {
  const main = document.querySelector("main");
  const offline = document.getElementById("offline");
  while (offline && main?.dataset.refresh) {
    await new Promise((resume) => setTimeout(resume, Number(main.dataset.refresh) * 1000));
    if (root.classList.contains("paused")) continue;
    // A hidden tab costs the cluster nothing, and text that is being copied stays as it is.
    if (document.hidden || getSelection()?.isCollapsed === false) continue;
    offline.hidden = await refresh(main).then(
      () => true,
      () => false,
    );
  }
});
