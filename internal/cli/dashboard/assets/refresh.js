"use strict";

// patch makes node equal to fresh. It keeps existing nodes, so that the scroll position, focus,
// selection and typed text survive.
function patch(node, fresh) {
  if (node.nodeName !== fresh.nodeName) return node.replaceWith(fresh);
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.data !== fresh.data) node.data = fresh.data;
    return;
  }
  if (node.nodeName === "INPUT") return;
  for (const name of node.getAttributeNames()) if (!fresh.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  const have = [...node.childNodes], want = [...fresh.childNodes];
  want.forEach((child, i) => (have[i] ? patch(have[i], child) : node.append(child)));
  have.slice(want.length).forEach((child) => child.remove());
}

let timer, latest = 0;

function schedule(delay) {
  clearTimeout(timer);
  timer = setTimeout(refresh, delay, ++latest);
}

async function refresh(id) {
  if (document.hidden) return; // A background tab must not cause reads of the hub.
  const page = await fetch(location.href, { signal: AbortSignal.timeout(10000) })
    .then(async (response) => new DOMParser().parseFromString(await response.text(), "text/html"))
    .catch(() => null);
  if (id !== latest) return;
  if (page?.querySelector("main")) {
    document.title = page.title;
    patch(document.body, page.body);
  } else {
    document.body.className = "offline";
  }
  schedule(2000);
}

document.addEventListener("visibilitychange", () => schedule(0));
document.addEventListener("input", ({ target }) => {
  history.replaceState(null, "", "?" + new URLSearchParams({ q: target.value }));
  schedule(150);
});
schedule(2000);
