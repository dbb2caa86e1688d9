// Modal dialogs: forms, and the confirmation of destructive actions.

import { fill, h, visible } from "./dom.js";
import { button, failure, field, form, input, prose, toast } from "./widgets.js";

export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}

/** @param {string} title @param {(close: () => void) => Child} content @param {boolean} [isWide] */
export function openDialog(title, content, isWide = false) {
  const dialog = h("dialog", { "aria-label": title, class: isWide && "wide" });
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(
    fill(
      dialog,
      h("h2", {}, title),
      content(() => dialog.close()),
    ),
  );
  dialog.showModal();
}

/**
 * A form that stays open with the error if `submit` fails. `submit` returns the message for success.
 * With `typed`, the user must type that name first.
 * @param {{title: string, text?: string, body?: Child, label: string, submit: () => Promise<string | undefined>,
 *   isDestructive?: boolean, typed?: string, isWide?: boolean, isDisabled?: boolean, access?: Query}} options
 */
export function formDialog({ title, text, body, label, submit, isDestructive, typed, isWide, isDisabled, access }) {
  const problem = h("div");
  const confirm = h(
    "button",
    { class: isDestructive ? "danger solid" : "primary", disabled: isDisabled || typed !== undefined },
    label,
  );
  const name = input({ oninput: () => Object.assign(confirm, { disabled: name.value !== visible(typed ?? "") }) });
  /** @param {() => void} close */
  const run = async (close) => {
    confirm.disabled = true;
    fill(problem);
    try {
      const message = await submit();
      close();
      if (message) toast(message);
    } catch (error) {
      fill(problem, failure(error, undefined, access));
      confirm.disabled = false;
      confirm.focus();
    }
  };
  openDialog(
    title,
    (close) =>
      form(
        () => run(close),
        { class: "stack" },
        text && h("p", {}, prose(text)),
        body,
        typed !== undefined && field(`Type ${typed} to confirm`, name),
        problem,
        h("div", { class: "actions end" }, button("Cancel", close), confirm),
      ),
    isWide,
  );
}
