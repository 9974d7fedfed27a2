// A router that loads each page lazily.

const pages = { catalog: () => import("./catalog.js"), cart: () => import("./cart.js") };
const main = document.querySelector("main");

window.show = async (name) => {
  main.textContent = "";
  const page = await pages[name]();
  main.textContent = await page.render();
};
