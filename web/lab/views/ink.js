// The colours of the style sheets for a canvas, which does not know `var(--name)`.

export class Ink {
  /** @param {HTMLElement} root an element whose colours apply */
  constructor(root) {
    this.probe = document.createElement("span");
    this.probe.hidden = true;
    root.after(this.probe);
    /** @type {Map<string, string>} */
    this.known = new Map();
    // A user who switches to dark mode expects other colours at once.
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.known.clear());
    new MutationObserver(() => this.known.clear()).observe(document.documentElement, { attributeFilter: ["data-theme"] });
  }

  /** @param {string} name such as `ink` for `--ink` */
  of(name) {
    let colour = this.known.get(name);
    if (!colour) {
      this.probe.style.color = `var(--${name})`;
      colour = getComputedStyle(this.probe).color;
      this.known.set(name, colour);
    }
    return colour;
  }

  /** @param {number | undefined} hue */
  ofHue(hue) {
    return this.of(hue === undefined ? "faint" : `hue-${hue}`);
  }
}
