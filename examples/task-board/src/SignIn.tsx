import { ACCOUNTS } from "./model";
import { Avatar, Icon } from "./parts";
import { switchUser } from "./session";

export function SignIn() {
  return (
    <main className="sign-in">
      <span className="logo"><Icon name="board" /></span>
      <h1>Task board</h1>
      <p>Choose a demo account. Open a second window with another one to work together.</p>
      {ACCOUNTS.map(({ user, team }) => (
        <button key={user} onClick={() => switchUser(user)}>
          <Avatar user={user} /> {user} <small>{team} team</small>
        </button>
      ))}
    </main>
  );
}
