// Drives the console in Chromium, as a user would: by labels and roles.

import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join } from "node:path";

const tools = createRequire(new URL("../../target/console-tools/", import.meta.url));
const DESKTOP = { width: 1440, height: 900 };

export function launch() {
  const candidates = process.env.PATH.split(delimiter).map((directory) => join(directory, "chromium"));
  const executablePath = process.env.CHROMIUM ?? candidates.find(existsSync);
  assert(executablePath, "install chromium, or set CHROMIUM to its path");
  return tools("playwright-core").chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
}

/** One user's browser. */
export class Tab {
  /** Script errors, violations of the content security policy, native dialogs and requests to other servers. */
  faults = [];

  static async open(browser, url, options = {}) {
    const context = await browser.newContext({
      ...options,
      viewport: DESKTOP,
      timezoneId: "UTC",
      reducedMotion: "reduce",
      permissions: ["clipboard-read", "clipboard-write"],
    });
    const [page, { origin }] = [await context.newPage(), new URL(url)];
    const tab = Object.assign(new Tab(), { page, origin, dialog: page.getByRole("dialog") });
    page.setDefaultTimeout(20_000);
    page.on("pageerror", (error) => tab.faults.push(error.stack));
    page.on("dialog", (dialog) => tab.faults.push(`dialog: ${dialog.message()}`));
    page.on(
      "console",
      (message) => /Content Security|Trusted/i.test(message.text()) && tab.faults.push(message.text()),
    );
    page.on("request", (request) => new URL(request.url()).origin === origin || tab.faults.push(request.url()));
    await page.goto(url);
    return tab;
  }

  async close() {
    await this.page.context().close();
    assert.deepEqual(this.faults, []);
  }

  /** The open dialog, or else the page. */
  get scope() {
    return this.page.locator("dialog[open], body:not(:has(dialog[open]))");
  }

  async go(path) {
    await this.page.evaluate(async (hash) => {
      for (const next of ["#/none", hash]) {
        if (next === location.hash) continue;
        location.hash = next;
        await new Promise((resolve) => addEventListener("hashchange", resolve, { once: true }));
      }
    }, `#/${path}`);
  }

  async signIn(user, password) {
    await this.fill({ User: user, Password: password });
    await this.press("Sign in");
    await this.page.getByRole("navigation", { name: "Main" }).waitFor();
    return this;
  }

  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      const control = this.scope.getByLabel(label, { exact: true }).and(this.page.locator("input, select, textarea"));
      await ((await control.evaluate((element) => element.tagName)) === "SELECT"
        ? control.selectOption(value)
        : control.fill(value));
    }
  }

  press(name) {
    return this.scope.getByRole("button", { name, exact: true }).click();
  }

  follow(name) {
    return this.scope.getByRole("link", { name, exact: true }).first().click();
  }

  /** Opens a dialog, fills it in and submits it. */
  async submit(opener, values, button) {
    await this.press(opener);
    await this.fill(values);
    await this.press(button);
  }

  async sees(...texts) {
    for (const text of texts) {
      await this.page
        .getByText(text)
        .filter({ visible: true })
        .first()
        .waitFor()
        .catch(async (error) => {
          assert.fail(
            `${error.message}\nThe page shows:\n${(await this.page.locator("body").innerText()).slice(0, 3000)}\n${this.faults}`,
          );
        });
    }
  }

  /** An open dialog hides the page's tables, so a missing row does not show that a change is done: use `lacks`. */
  table(name) {
    return this.scope.getByRole("group", { name, exact: true });
  }

  rows(table) {
    return this.table(table).locator("tbody tr");
  }

  /** Waits for a row that has all of these texts. */
  row(table, ...texts) {
    return texts
      .reduce((rows, hasText) => rows.filter({ hasText }), this.rows(table))
      .first()
      .waitFor();
  }

  /** Waits until no dialog is open, and the table is shown without this text. */
  lacks(table, hasNotText) {
    return this.table(table).filter({ hasNotText }).waitFor();
  }

  column(table, index) {
    return this.rows(table).locator(`td:nth-child(${index})`).allInnerTexts();
  }

  async download(start) {
    const [download] = await Promise.all([this.page.waitForEvent("download"), start()]);
    return readFileSync(await download.path());
  }

  /** Calls the API with this tab's session, as a script on the page could. */
  api(path, body) {
    return this.page.evaluate(
      async ([path, body]) => {
        const headers = {
          "content-type": "application/json",
          "x-console-token": localStorage.getItem(`token:${location.pathname}`),
        };
        const response = await fetch(`api/v1/${path}`, {
          headers,
          method: body ? "POST" : "GET",
          body: body && JSON.stringify(body),
        });
        return { status: response.status, text: await response.text() };
      },
      [path, body],
    );
  }

  /** Checks what is shown: no serious accessibility violation in either theme, and no overflow on a narrow screen. */
  async review(name) {
    const { page } = this;
    const save = async (variant) => {
      if (!process.env.SCREENSHOTS) return;
      mkdirSync(process.env.SCREENSHOTS, { recursive: true });
      await page.screenshot({
        path: join(process.env.SCREENSHOTS, `${name}-${variant}.png`),
        fullPage: !(await this.dialog.count()),
      });
    };
    if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(tools("axe-core").source);
    for (const [colorScheme, runOnly] of [
      ["dark", ["color-contrast"]],
      ["light", undefined],
    ]) {
      await page.emulateMedia({ colorScheme });
      const violations = await page.evaluate(async (options) => (await axe.run(options)).violations, {
        resultTypes: ["violations"],
        preload: false,
        ...(runOnly && { runOnly }),
      });
      const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
      assert.deepEqual(
        serious.map(({ id, nodes }) => `${name}, ${colorScheme}: ${id}: ${nodes[0].html}: ${nodes[0].failureSummary}`),
        [],
      );
      await save(colorScheme);
    }
    await page.setViewportSize({ width: 375, height: 740 });
    await save("narrow");
    const width = await page.evaluate(() => document.documentElement.scrollWidth);
    await page.setViewportSize(DESKTOP);
    assert(width <= 375, `${name} is ${width} pixels wide on a narrow screen`);
  }
}
