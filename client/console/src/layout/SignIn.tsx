import { signIn, useSession } from "../api/session.ts";
import { Button } from "../components/Button.tsx";
import { Form } from "../components/Form.tsx";
import { Failure } from "../components/States.tsx";
import logo from "../logo.svg";

export function SignIn({ rejection }: { rejection: string }) {
  const { credential } = useSession();
  return (
    <main className="centered">
      <title>Sign in · Annals</title>
      <Form
        className="card stack sign-in"
        onSubmit={(field) =>
          signIn(
            field("key")
              .trim()
              .replace(/^Bearer +/i, ""),
          )
        }
      >
        <img src={logo} alt="" width={40} height={40} />
        <h1>Sign in to Annals</h1>
        {credential && <Failure error={new Error(rejection)} />}
        <label className="field">
          Access key, key pair or JWT
          <input name="key" type="password" autoComplete="off" autoFocus required />
        </label>
        <Button type="submit" kind="primary">
          Sign in
        </Button>
        <p className="muted">
          It is kept only in the open tabs of this console. <code>annals dev</code> prints a link that signs you in, and{" "}
          <code>annals access key create</code> makes a key.
        </p>
      </Form>
    </main>
  );
}
