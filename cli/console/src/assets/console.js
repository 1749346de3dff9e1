// Refreshes live pages, copies command lines, and switches the theme. Every page works without it.
// It never parses a record: it moves only what the server has rendered.

const root = document.documentElement;
root.classList.add("script");

/**
 * Reads or writes the chosen theme. Browsers can forbid their storage.
 * @param {string} [theme]
 */
function rememberTheme(theme) {
  try {
    if (theme) localStorage.setItem("theme", theme);
    root.dataset.theme = localStorage.getItem("theme") ?? "";
  } catch {
    root.dataset.theme = theme ?? "";
  }
}
rememberTheme();

document.addEventListener("click", (event) => {
  const button = event.target;
  if (!(button instanceof HTMLButtonElement)) return;
  if (button.id === "theme") {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    rememberTheme((root.dataset.theme || system) === "dark" ? "light" : "dark");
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
  const fresh = page.querySelector("main");
  if (!fresh) throw new Error(`no page, but status ${response.status}`);
  patch(main, fresh);
  document.title = page.title;
}

document.addEventListener("DOMContentLoaded", async () => {
  const main = document.querySelector("main");
  const offline = document.getElementById("offline");
  while (offline && main?.dataset.refresh) {
    await new Promise((resume) => setTimeout(resume, Number(main.dataset.refresh) * 1000));
    // A hidden tab costs the cluster nothing, and text that is being copied stays as it is.
    if (document.hidden || getSelection()?.isCollapsed === false) continue;
    offline.hidden = await refresh(main).then(
      () => true,
      () => false,
    );
  }
});
