// SCRAM users and their passwords.

import { post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { list } from "../lib/view.js";
import { action, badge, card, empty, field, header, href, input, table } from "../lib/widgets.js";
import { clusterAccess } from "./acls.js";

/** @param {Page} page */
export function users(page) {
  /** @param {Paged & {users: {user: string, mechanisms: string[]}[]}} data @param {Child} pages */
  const render = (data, pages) =>
    card(null, [
      data.total === 0
        ? empty("No users found", "Only SCRAM users are stored in the cluster.")
        : table("Users", data.users, [
            ["User", (row) => h("b", {}, row.user), "name"],
            ["Mechanisms", (row) => row.mechanisms.map((name) => [badge(name), " "])],
            [
              "",
              ({ user }) =>
                h(
                  "div",
                  { class: "actions end" },
                  h("a", { href: href("acls", { search: `User:${user}` }), "aria-label": `ACLs of ${user}` }, "ACLs"),
                  action(page, "Set password", () => setPassword(user, view.changed), "small", `of ${user}`),
                  action(page, "Delete", () => remove(user, view.changed), "small danger", user),
                ),
              "end",
            ],
          ]),
      pages,
    ]);
  /** @type {ReturnType<typeof list>} */
  const view = list(page, "users", ["search"], render, clusterAccess("DESCRIBE"));
  return [
    header("Users", { actions: action(page, "Add user", () => setPassword(null, view.changed), "primary") }),
    h("div", { class: "toolbar" }, view.search("Search users")),
    view.element,
  ];
}

/** @param {string | null} existing @param {() => void} done */
function setPassword(existing, done) {
  const name = input({ required: true });
  const [password, again] = [0, 0].map(() => input({ type: "password", autocomplete: "new-password", required: true }));
  formDialog({
    title: existing === null ? "Add user" : `Set the password of ${existing}`,
    text:
      existing === null
        ? "A new user can do only what the ACLs allow."
        : "Clients with the old password fail when they next connect.",
    body: [existing === null && field("Name", name), field("Password", password), field("Repeat the password", again)],
    label: "Save",
    access: clusterAccess("ALTER"),
    async submit() {
      if (password.value !== again.value) throw new Error("The passwords do not match.");
      await post("user/set-password", { user: existing ?? name.value, password: password.value, confirm: existing });
      done();
      return `Saved user ${existing ?? name.value}`;
    },
  });
}

/** @param {string} user @param {() => void} done */
function remove(user, done) {
  formDialog({
    title: "Delete user",
    text: "The user can no longer authenticate. Open connections and the user's ACLs remain.",
    typed: user,
    label: "Delete",
    isDestructive: true,
    access: clusterAccess("ALTER"),
    async submit() {
      await post("user/delete", { user, confirm: user });
      done();
      return `Deleted user ${user}`;
    },
  });
}
