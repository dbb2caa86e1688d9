// The sign-in form.

import { ApiError, getToken, post, setToken } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { failure, field, form, input, notice, prose, select, shownIf } from "../lib/widgets.js";

/** @param {Page} page @param {() => void} done */
export function signIn({ session, query }, done) {
  const hasKey = session.access === "key";
  const mechanism = select(session.mechanisms, localStorage.getItem("mechanism"));
  const user = input({ autocomplete: "username", required: true });
  const password = input({ type: "password", autocomplete: "current-password", required: true });
  const problem = h("div");
  const submit = async () => {
    fill(problem);
    try {
      const name = hasKey || user.disabled ? undefined : user.value;
      /** @type {{token: string}} */
      const { token } = await post("sign-in", {
        user: name,
        password: password.value,
        mechanism: mechanism.value || undefined,
      });
      localStorage.setItem("mechanism", mechanism.value);
      setToken(token);
      done();
    } catch (error) {
      fill(problem, error instanceof ApiError && error.status === 401 && !hasKey ? rejected(error) : failure(error));
    }
  };
  if (hasKey && query.has("key")) {
    password.value = query.get("key") ?? "";
    history.replaceState(null, "", "#/overview");
    submit();
  }
  const expired = session.problem
    ? prose(`${sentence(session.problem)}. `)
    : getToken() && "Your sign-in has expired. ";
  const hint = hasKey
    ? "Enter the access key from the URL that `vltava console` printed."
    : "Use your credentials for this cluster. Its ACLs decide what you can see and do.";
  const secret = hasKey ? "Access key" : session.mechanisms.includes("OAUTHBEARER") ? "Password or token" : "Password";
  return h(
    "main",
    { class: "center" },
    form(
      submit,
      { class: "card sign-in stack" },
      h("img", { src: "icon.svg", alt: "", width: 40, height: 40 }),
      h("h1", {}, "Sign in to Vltava"),
      h("p", { class: "muted" }, expired, prose(hint)),
      !hasKey && shownIf(mechanism, (name) => name !== "OAUTHBEARER", field("User", user)),
      field(secret, password),
      session.mechanisms.length > 1 && field("Mechanism", mechanism),
      problem,
      h("button", { class: "primary" }, "Sign in"),
    ),
  );
}

/** The cause is usually a typing error, but can also be TLS between the console and the brokers. @param {Error} error */
function rejected(error) {
  const details = h("details", {}, h("summary", {}, "Details"), error.message);
  return h("div", { role: "alert" }, notice("bad", "Sign-in failed", h("p", {}, "Check your credentials."), details));
}
