// Builds elements. Strings become text nodes and never markup; the content security policy forbids the alternatives.

/** Control characters, line separators and the marks that reorder or hide text. */
const INVISIBLE = /[\p{Cc}\u061c\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu;
const ESCAPES = new Map(Object.entries({ "\n": "\\n", "\r": "\\r", "\t": "\\t" }));

const ICONS = new Map(
  Object.entries({
    overview: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z",
    topics: "M4 6h16M4 12h16M4 18h10",
    subjects: "M9 4C6 4 8 11 4 12c4 1 2 8 5 8M15 4c3 0 1 7 5 8c-4 1-2 8-5 8",
    groups: "M4 12h6M10 12l5-6h5M10 12h10M10 12l5 6h5",
    transactions: "M4 8h15l-4-4M20 16H5l4 4",
    usage: "M3 12h4l3-7l4 14l3-7h4",
    balance: "M5 20v-7M12 20V5M19 20V9",
    mirrors: "M9 9h11v11H9zM5 15H4V4h11v1",
    users: "M12 4a4 4 0 1 0 0 8a4 4 0 0 0 0-8M5 20c1-6 13-6 14 0",
    acls: "M6 11h12v9H6zM8.5 11V8a3.5 3.5 0 0 1 7 0v3",
    quotas: "M4 18a9 9 0 1 1 16 0M12 15l4-6",
    theme: "M20 14a8 8 0 1 1-10-10a7 7 0 0 0 10 10",
    good: "M12 3a9 9 0 1 0 0 18a9 9 0 0 0 0-18M8 12.5l3 3l5-6",
    warn: "M12 4l9 16H3zM12 10v4M12 17v.1",
    bad: "M12 3a9 9 0 1 0 0 18a9 9 0 0 0 0-18M9 9l6 6M15 9l-6 6",
    info: "M12 3a9 9 0 1 0 0 18a9 9 0 0 0 0-18M12 11v5M12 8v.1",
  }),
);

/** Replaces each invisible character with its escape sequence. @param {string} text @param {boolean} [keepsLines] */
export function visible(text, keepsLines = false) {
  return text.replace(INVISIBLE, (character) => {
    if (keepsLines && (character === "\n" || character === "\t")) return character;
    return ESCAPES.get(character) ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}

/** @param {Child} child @param {boolean} keepsLines @returns {(Node | string)[]} */
function nodes(child, keepsLines) {
  if (Array.isArray(child)) return child.flatMap((each) => nodes(each, keepsLines));
  if (child === null || child === undefined || child === false) return [];
  return [child instanceof Node ? child : visible(String(child), keepsLines)];
}

/** Replaces an element's children. @template {Element} E @param {E} element @param {Child[]} children */
export function fill(element, ...children) {
  element.replaceChildren(...nodes(children, element.tagName === "PRE"));
  return element;
}

/** @template {Element} E @param {E} element @param {Attributes} attributes */
function configure(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.slice(2), value);
    else if (value !== null && value !== undefined && value !== false)
      element.setAttribute(name, value === true ? "" : String(value));
  }
  return element;
}

/** @template {keyof HTMLElementTagNameMap} Tag @param {Tag} tag @param {Attributes} [attributes] @param {Child[]} children */
export function h(tag, attributes = {}, ...children) {
  return fill(configure(document.createElement(tag), attributes), children);
}

/** @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export function svg(tag, attributes, ...children) {
  return fill(configure(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes), children);
}

/** @param {string} name */
export function icon(name) {
  return svg(
    "svg",
    { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" },
    svg("path", { d: ICONS.get(name) }),
  );
}
