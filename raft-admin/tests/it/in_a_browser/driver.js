// Runs in every page before the page's own scripts. It is the test's eyes and hands, and the page's clock.
//
// The page's timers fire only while the test waits for something, and its timeouts never expire.
// So the page polls no more than is needed, and no check depends on the speed of the machine.
{
  const realTimeout = setTimeout.bind(window);
  /** @type {{due: number, fire: () => void}[]} */
  let timers = [];
  let timerClock = 0;
  /** @type {string[]} */
  const errors = [];

  Object.assign(window, {
    /** @type {(fire: () => void, ms: number) => number} Long timers are not for polling. */
    setTimeout: (fire, ms) => (ms > 10_000 ? realTimeout(fire, ms) : timers.push({ due: timerClock + ms, fire })),
  });
  const realFetch = fetch.bind(window);
  /** @type {Promise<unknown>[]} */
  const posts = [];
  let isImpatient = false;
  window.fetch = (path, request) => {
    if (isImpatient && request?.headers instanceof Headers) request.headers.set("Prefer", "wait=0");
    const response = realFetch(path, request);
    if (request?.method === "POST") posts.push(response.then((it) => it.clone().text()));
    return response;
  };
  AbortSignal.timeout = () => new AbortController().signal;
  addEventListener("error", (event) => errors.push(event.message));
  addEventListener("unhandledrejection", (event) => errors.push(String(event.reason)));

  /** @type {(ms: number) => Promise<boolean>} Whether the document changes within this time. */
  const changes = (ms) =>
    new Promise((resolve) => {
      const observer = new MutationObserver(() => end(true));
      /** @param {boolean} hasChanged */
      const end = (hasChanged) => (observer.disconnect(), resolve(hasChanged));
      observer.observe(document, { subtree: true, childList: true, attributes: true });
      realTimeout(() => end(false), ms);
    });

  /**
   * Waits for an element that meets a condition. Whenever the page is idle, a second passes for its timers.
   * @param {string} selector
   * @param {(element: HTMLInputElement) => boolean} isReady
   */
  const until = async (selector, isReady) => {
    for (let pause = 40; ; ) {
      if (errors.length) throw new Error(errors.join("; "));
      const element = /** @type {HTMLInputElement | null} */ (document.querySelector(selector));
      if (element && isReady(element)) return element;
      if (await changes(pause)) continue;
      pause = Math.min(2 * pause, 500);
      timerClock += 1000;
      const due = timers.filter((timer) => timer.due <= timerClock);
      timers = timers.filter((timer) => timer.due > timerClock);
      for (const { fire } of due) fire();
    }
  };

  /** @param {HTMLInputElement} element Whether it is enabled, and a click at its place would hit it. */
  const isUsable = (element) => {
    if (element.disabled || !element.checkVisibility()) return false;
    element.scrollIntoView({ block: "center" });
    const { x, y, width, height } = element.getClientRects()[0];
    return element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
  };

  /** @param {string} color The relative luminance of the WCAG. */
  const luminance = (color) => {
    const parts = (color.match(/[0-9.]+/g) ?? []).map((part) => Number(part) / 255);
    const [red, green, blue] = parts.map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4));
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };

  /** @type {(element: Element) => string} */
  const background = (element) => {
    const color = getComputedStyle(element).backgroundColor;
    return color === "rgba(0, 0, 0, 0)" && element.parentElement ? background(element.parentElement) : color;
  };

  /** @param {Element} element */
  const contrast = (element) => {
    const [dark, light] = [getComputedStyle(element).color, background(element)].map(luminance).sort((a, b) => a - b);
    return (light + 0.05) / (dark + 0.05);
  };

  const driver = {
    /** @type {(selector: string, words: string) => Promise<unknown>} */
    sees: (selector, words) => until(selector, (element) => element.textContent.includes(words)),
    /** @type {(selector: string, texts: string[]) => Promise<unknown>} Waits until exactly these texts are listed. */
    lists: (selector, texts) => until("body", () => String([...document.querySelectorAll(selector)].map((one) => one.textContent)) === String(texts)),
    /** Waits for the responses to all changes, so that a late one cannot replace the result of the next step. */
    settled: () => Promise.all(posts),
    /** From now on, the node does not wait for an election. */
    expectNoLeader: () => (isImpatient = true),
    /** @param {string} selector */
    usable: (selector) => until(selector, isUsable),
    /** @param {string} selector */
    click: async (selector) => (await until(selector, isUsable)).click(),
    /** @type {(selector: string, text: string) => Promise<unknown>} */
    write: async (selector, text) => ((await until(selector, isUsable)).value = text),
    /** @param {number} width The texts that are too faint by the WCAG, and the parts that are wider than their room. */
    unreadable(width) {
      const shown = [...document.body.querySelectorAll("*")].filter((one) => one.checkVisibility() && one.textContent.trim());
      const wide = [...document.querySelectorAll("html, dialog, .scrolls, .chart, #events")];
      const faults = [...shown.filter((one) => contrast(one) < 4.5), ...wide.filter((one) => one.scrollWidth > Math.min(width, one.clientWidth))];
      return faults.map((one) => `${one.tagName}#${one.id}.${one.classList}: ${one.textContent.slice(0, 40)}`);
    },
  };
  Object.assign(window, { driver });
}
