// ACLs, and the check that explains why an operation is allowed or denied.

import { get, post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { fill, h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { list } from "../lib/view.js";
import {
  action,
  badge,
  card,
  empty,
  failure,
  field,
  form,
  header,
  href,
  input,
  muted,
  notice,
  prose,
  select,
  shownIf,
  table,
} from "../lib/widgets.js";

const OPERATIONS = [
  "READ",
  "WRITE",
  "DESCRIBE",
  "CREATE",
  "DELETE",
  "ALTER",
  "DESCRIBE_CONFIGS",
  "ALTER_CONFIGS",
  "CLUSTER_ACTION",
  "IDEMPOTENT_WRITE",
  "CREATE_TOKENS",
  "DESCRIBE_TOKENS",
];
const RESOURCES = ["TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"];

/** @param {string} operation */
export const clusterAccess = (operation) => ({ resource_type: "CLUSTER", operation });
/** @param {string} name */
const words = (name) => sentence(name.toLowerCase().replaceAll("_", " "));
/** @param {string[]} names @returns {[string, string][]} */
const choices = (names) => names.map((name) => [name, words(name)]);

/** @param {Page} page */
export function acls(page) {
  // A user who follows the link from a denial can rarely list the ACLs.
  if (page.query.has("operation")) return [header("Check access", { parent: ["ACLs", href("acls")] }), check(page)];
  /** @param {Paged & {authorizer: boolean, acls: Acl[]}} data @param {Child} pages */
  const render = (data, pages) =>
    card(null, [
      !data.authorizer
        ? empty(
            "No authorizer is configured",
            prose("Every client may do everything. Run `vltava secure` to require authentication and ACLs."),
          )
        : data.total === 0
          ? empty("No ACLs found", "Without an ACL, an operation is usually allowed only to super users.")
          : table("ACLs", data.acls, [
              ["Principal", (acl) => h("b", {}, acl.principal), "wrap"],
              ["Permission", (acl) => badge(words(acl.permission), acl.permission === "ALLOW" ? "good" : "bad")],
              ["Operation", (acl) => words(acl.operation)],
              [
                "Resource",
                (acl) => [
                  muted(words(acl.resource_type), " "),
                  h("code", {}, acl.resource_name),
                  " ",
                  acl.pattern_type === "PREFIXED" && badge("prefix"),
                ],
                "wrap",
              ],
              ["Host", (acl) => (acl.host === "*" ? muted("any") : acl.host)],
              [
                "",
                (acl) => action(page, "Delete", () => remove(acl, view.changed), "small danger", describe(acl)),
                "end",
              ],
            ]),
      pages,
    ]);
  /** @type {ReturnType<typeof list>} */
  const view = list(page, "acls", ["search"], render);
  return [
    header("ACLs", { actions: action(page, "Add ACL", () => add(view.changed), "primary") }),
    check(page),
    h("div", { class: "toolbar" }, view.search("Search principals and resources")),
    view.element,
  ];
}

/** @param {Acl} acl */
function describe(acl) {
  return `${acl.permission} ${acl.principal} ${acl.operation} on ${acl.resource_type} ${acl.resource_name}${acl.pattern_type === "PREFIXED" ? "*" : ""} from ${acl.host}`;
}

/** The fields that an ACL and a check have in common. @param {URLSearchParams} query @param {string | null} user @param {string[]} operations */
function accessFields(query, user, operations) {
  const principal = input({ required: true, placeholder: "alice", value: user });
  const operation = select(choices(operations), query.get("operation"));
  const type = select(choices(RESOURCES), query.get("resource_type"));
  const name = input({ required: true, value: query.get("resource_name") });
  const host = input({ placeholder: "Any" });
  return {
    fields: [
      field("Principal", principal),
      field("Operation", operation),
      field("Resource type", type),
      shownIf(type, (value) => value !== "CLUSTER", field("Resource name", name)),
      field("Client address", host),
    ],
    values: () => ({
      principal: principal.value,
      operation: operation.value,
      resource_type: type.value,
      resource_name: name.disabled ? "" : name.value,
      host: host.value,
    }),
  };
}

/** @param {Page} page */
function check({ query, session }) {
  const isLinked = query.has("operation");
  const user = session.access === "anonymous" ? "ANONYMOUS" : session.user;
  // What precedes a colon would be taken for the principal's type.
  const principal = user?.includes(":") ? `User:${user}` : user;
  const { fields, values } = accessFields(query, isLinked ? principal : null, OPERATIONS);
  const result = h("div", { role: "status" });
  const submit = async () => {
    const access = values();
    try {
      /** @type {{allowed: boolean | null, why: string}} */
      const { allowed, why } = await get("acl/why", access);
      const text = h("p", {}, prose(`${sentence(why)}.`));
      if (allowed === null) fill(result, notice("info", "Ask an administrator", text));
      else fill(result, notice(allowed ? "good" : "bad", allowed ? "Allowed" : "Denied", text));
    } catch (error) {
      fill(result, failure(error));
    }
  };
  if (isLinked && values().principal) submit();
  return card(
    "Why was this denied?",
    form(submit, { class: "card-body stack" }, h("div", { class: "fields" }, fields, h("button", {}, "Check")), result),
  );
}

/** @param {() => void} done */
function add(done) {
  const { fields, values } = accessFields(new URLSearchParams(), null, [...OPERATIONS, "ALL"]);
  const [permission, pattern] = [
    select(choices(["ALLOW", "DENY"])),
    select([
      ["LITERAL", "Exact name, or * for all"],
      ["PREFIXED", "Prefix"],
    ]),
  ];
  formDialog({
    title: "Add ACL",
    text: "A consumer needs Read on its topics and on its group. Read and Write imply Describe. Deny overrides Allow.",
    body: h("div", { class: "fields two" }, fields, field("Pattern", pattern), field("Permission", permission)),
    label: "Add",
    async submit() {
      await post("acl/create", { ...values(), permission: permission.value, pattern_type: pattern.value });
      done();
      return "Added the ACL";
    },
  });
}

/** @param {Acl} acl @param {() => void} done */
function remove(acl, done) {
  formDialog({
    title: "Delete ACL",
    text: `This deletes \`${describe(acl)}\`. It applies to connected clients at once.`,
    label: "Delete",
    isDestructive: true,
    async submit() {
      await post("acl/delete", { ...acl, confirm: acl.principal });
      done();
      return "Deleted the ACL";
    },
  });
}
