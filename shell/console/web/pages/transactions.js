// Open transactions, and aborting one.

import { post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { duration, UNKNOWN } from "../lib/format.js";
import { list } from "../lib/view.js";
import { action, badge, card, empty, header, incomplete, muted, table } from "../lib/widgets.js";

/** @param {number | null} ms */
const span = (ms) => duration(ms === null ? null : ms / 1000);

/** @param {Page} page */
export function transactions(page) {
  /** @param {Paged & {transactions: Transaction[]}} data @param {Child} pages */
  const render = (data, pages) =>
    incomplete(data) ??
    card(null, [
      data.total === 0
        ? empty("No open transactions", "A transaction is listed from its first write until it commits or aborts.")
        : table("Open transactions", data.transactions, [
            ["Transactional id", (row) => row.id, "name"],
            ["State", (row) => badge(row.state, "info")],
            ["Client", (row) => row.client ?? UNKNOWN, "wrap"],
            ["Producer id", (row) => row.producer_id, "number"],
            ["Open for", (row) => span(row.age_ms), "number"],
            ["Timeout", (row) => span(row.timeout_ms), "number"],
            [
              "Partitions",
              (row) => [
                row.partitions.join(", "),
                row.partition_count > row.partitions.length &&
                  muted(` and ${row.partition_count - row.partitions.length} more`),
              ],
              "wrap",
            ],
            ["", (row) => action(page, "Abort", () => abort(row.id, view.changed), "small danger", row.id), "end"],
          ]),
      pages,
    ]);
  /** @type {ReturnType<typeof list>} */
  const view = list(page, "transactions", [], render);
  return [
    header("Transactions", {
      detail: "An open transaction holds back every read_committed consumer of its partitions.",
    }),
    view.element,
  ];
}

/** @param {string} id @param {() => void} done */
function abort(id, done) {
  formDialog({
    title: "Abort transaction",
    text: `This discards the uncommitted records of \`${id}\` and fences its producer, which then has to restart.`,
    label: "Abort",
    isDestructive: true,
    access: { resource_type: "TRANSACTIONAL_ID", resource_name: id, operation: "WRITE" },
    async submit() {
      await post("transaction/abort", { id, confirm: id });
      done();
      return `Aborted the transaction of ${id}`;
    },
  });
}
