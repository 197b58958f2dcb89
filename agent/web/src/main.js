// Starts the page: signs in, loads the module for the address, and draws.
import { render } from "./vendor/lit-html.js";
import { Failure, get, reason, signIn } from "./api.js";
import { openSearch } from "./search.js";
import { SECTIONS, shell, signInForm } from "./shell.js";
import { needObjects, redraw, route, state, watch } from "./state.js";
import { heading, loading, note, nothing, tables } from "./ui.js";

/** @type {(name: string) => unknown} */
let page = loading;
/** The state before the sign-in; undefined while the first request runs. @type {{error: string} | undefined} */
let entrance;

function draw() {
  if (!state.identity) return render(entrance ? signInForm(entrance.error, enter) : nothing, document.body);
  const { section, name } = route();
  if (section) needObjects();
  document.title = [name, SECTIONS.get(section)?.title, watch("/v1", {}, 60).data?.cluster, "Trilith"]
    .filter(Boolean)
    .join(" · ");
  render(shell(page(name)), document.body);
}

async function navigate() {
  const { section, name } = route();
  const known = SECTIONS.get(section);
  page = known ? loading : () => heading("There is no such page");
  tables.clear();
  // The next page must not inherit the entries in the forms of this one.
  draw();
  if (!known) return;
  const failed = { default: () => [heading(known.title), note("Cannot load this page: reload it.")] };
  const module = await import(`./pages/${(name && known.one) || section || "overview"}.js`).catch(() => failed);
  if (route().section === section && route().name === name) page = module.default;
  redraw();
}

/** Signs in with a token, or with the cookie or key of an earlier visit. @param {string} [token] */
async function enter(token) {
  let refusal = "";
  if (token) await signIn(token).catch((error) => (refusal = reason(error)));
  try {
    state.identity = await get("/v1/identity");
  } catch (error) {
    const isStranger = error instanceof Failure && error.status === 401;
    entrance = {
      error: refusal.replace(/the header .*/, "This token is not valid.") || (isStranger ? "" : reason(error)),
    };
    // The node has no quorum or is starting, and sends no event when that ends.
    if (!isStranger) setTimeout(enter, 5000);
  }
  redraw();
}

/** Removes the one-time token of `trilith web` from the address, and returns it. */
function takeToken() {
  const token = location.hash.match(/^#token=([0-9a-f]+)$/)?.[1];
  if (token) history.replaceState(null, "", "#/");
  return token;
}

addEventListener("draw", draw);
addEventListener("signed-out", () => state.identity && location.reload());
addEventListener("hashchange", () => {
  if (location.hash.startsWith("#token=")) return location.reload();
  navigate();
  document.querySelector("main")?.focus();
  scrollTo(0, 0);
});
addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
  if (event.key !== "/" || isTyping || !state.identity) return;
  event.preventDefault();
  openSearch();
});
// Times advance, and repeated requests become due.
setInterval(redraw, 1000);
document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "auto";
enter(takeToken());
navigate();
