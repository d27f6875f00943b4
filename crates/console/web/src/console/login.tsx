// Asks for a user and a password while authentication is on.

import { useState } from "preact/hooks";
import { messageOf } from "../shared/format";
import { Problem } from "../shared/layout";
import { logIn } from "./api";

export function Login({ hasJsonApi, onDone }: { hasJsonApi: boolean; onDone: () => void }) {
  const [problem, setProblem] = useState("");
  const submit = (form: HTMLFormElement) => {
    const fields = new FormData(form);
    const done = logIn(String(fields.get("user")), String(fields.get("password")));
    done.then(onDone, (error) => setProblem(messageOf(error)));
  };
  return (
    <form
      class="card login"
      onSubmit={(event) => {
        event.preventDefault();
        submit(event.currentTarget);
      }}
    >
      <h1>Log in</h1>
      <p class="quiet">This cluster has authentication on.</p>
      <label>
        User
        <input name="user" autocomplete="username" required />
      </label>
      <label>
        Password
        <input name="password" type="password" autocomplete="current-password" />
      </label>
      <Problem>
        {hasJsonApi ? problem : "Logins need the JSON API, which --enable-grpc-gateway turns on."}
      </Problem>
      <button type="submit" class="primary" disabled={!hasJsonApi}>
        Log in
      </button>
    </form>
  );
}
