// Asks for a user and a password.

import { useState } from "preact/hooks";
import { messageOf } from "./format";
import { Problem } from "./layout";

interface LoginProps {
  note: string;
  /** Why no login can succeed. */
  obstacle?: string;
  logIn: (user: string, password: string) => Promise<void>;
  onDone: () => void;
}

export function Login({ note, obstacle, logIn, onDone }: LoginProps) {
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
      <p class="quiet">{note}</p>
      <label>
        User
        <input name="user" autocomplete="username" required />
      </label>
      <label>
        Password
        <input name="password" type="password" autocomplete="current-password" />
      </label>
      <Problem>{obstacle ?? problem}</Problem>
      <button type="submit" class="primary" disabled={obstacle !== undefined}>
        Log in
      </button>
    </form>
  );
}
