// The data of a page, with the state of their loading.

import { Failure, reason } from "../api.js";

/**
 * Something that is read as a whole.
 *
 * @template T
 */
export class List {
  /**
   * @param {(pages: number) => Promise<T>} read
   * @param {() => void} changed
   */
  constructor(read, changed) {
    this.read = read;
    this.changed = changed;
    /** @type {T | null} */
    this.content = null;
    this.error = "";
    this.isDenied = false;
    this.isLoading = false;
    /** Of a long list, the first pages are read. */
    this.pages = 1;
  }

  async more() {
    this.pages += 1;
    await this.load();
  }

  async load() {
    this.isLoading = true;
    try {
      this.content = await this.read(this.pages);
      this.error = "";
      this.isDenied = false;
    } catch (error) {
      this.error = reason(error);
      this.isDenied = error instanceof Failure && error.isDenied;
    }
    this.isLoading = false;
    this.changed();
  }
}
