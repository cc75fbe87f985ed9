import { DRAFT_PATTERN } from "annalsdb-replica";
import { DraftProvider, useQuery, useReplica, useScope, useStatus } from "annalsdb-replica/react";
import { useState } from "react";
import { Board } from "./Board";
import { Connection } from "./Connection";
import { DraftPanel, DraftTabs } from "./Drafts";
import { Problems } from "./Problems";
import { DRAFTS, TEAM_ITEMS, type Account, type DraftRow } from "./model";
import { Avatar, Icon, ignoreRepeatedClick } from "./parts";
import { signOut } from "./session";

export function App({ account: { user, team } }: { account: Account }) {
  const [replica, { era }] = [useReplica(), useStatus()];
  const scope = useScope(TEAM_ITEMS, [team], DRAFT_PATTERN);
  const drafts = useQuery<DraftRow>(DRAFTS).data;
  const [selected, select] = useState<string>();
  // When someone commits or discards the selected draft, this falls back to the main board.
  const draft = drafts.find(({ name }) => name === selected);
  return (
    <div onClickCapture={ignoreRepeatedClick}>
      <header>
        <span className="logo"><Icon name="board" /></span>
        <h1>{team} team</h1>
        <Connection />
        <span className="account"><Avatar user={user} /> <span>{user}</span></span>
        <button className="plain" onClick={() => signOut(replica).catch(reportError)}>Sign out</button>
      </header>
      <main>
        {scope.status === "ready" ? (
          <>
            <DraftTabs team={team} drafts={drafts} selected={draft?.name} onSelect={select} />
            {draft && <DraftPanel {...draft} />}
            <DraftProvider name={draft?.name}>
              {/* After a restore of the database, an id may name another task, so the board starts again. */}
              <Board key={`${era}/${draft?.name}`} team={team} draft={draft?.name} />
            </DraftProvider>
          </>
        ) : (
          <p className="empty">{scope.error?.message ?? "Loading the board. The first visit needs a connection."}</p>
        )}
      </main>
      <Problems drafts={scope.status === "ready" ? drafts : undefined} />
    </div>
  );
}
