/** What the driver does when something happens to the store or in another tab. */
import { AnnalsError } from "annalsdb/browser";
import type { Driver } from "./driver.js";
import type { PersistenceEvents } from "./persistence.js";
import type { TabEvents } from "./tabs.js";
import type { Audience } from "./transactions.js";

export function persistenceEvents(driver: Driver): PersistenceEvents {
  const { role, transactions } = driver;
  return {
    appended: (entries, error) => {
      for (const { id } of entries) transactions.stored(id, error);
      driver.pending.invalidate();
      if (error) driver.withdraw(entries.map(({ id }) => id));
      else role.tabs?.storeChanged();
    },
    read: (contents, late) => driver.loader.load(contents, late),
    acquired: () => {
      role.state = "owner";
      driver.connect();
    },
    written: (value) => {
      driver.feed({ case: "written", value });
      role.tabs?.storeChanged();
    },
    fenced: () => {
      if (role.tabs) role.tabs.resign();
      else driver.fail(new AnnalsError("conflict", "DATA_DIR_LOCKED", "another replica has taken the store"));
    },
    signedOut: () => driver.signedOut(),
    needsSnapshot: () => driver.feed({ case: "writeSnapshot", value: {} }),
    isDisposable: () => !driver.state.pending && !driver.rejections.list.length,
    progressed: () => driver.publish(),
  };
}

export function tabEvents(driver: Driver): TabEvents {
  const { role, persistence, rejections } = driver;
  return {
    elected: () => driver.elected(),
    deposed: () => {
      role.state = "reader";
      role.disconnect();
      driver.feed({ case: "disconnected", value: new Uint8Array() });
      persistence.resign();
    },
    storeChanged: () => persistence.read(),
    acknowledged: (id) => driver.transactions.ofOtherTab(id),
    dismissed: (ids) => {
      for (const id of ids) rejections.dismiss(id);
      driver.publish();
    },
    dismissals: () => rejections.overdue,
    changed: () => {
      if (role.state === "reader") driver.settings.organizations.check().catch((error) => driver.fail(error, true));
      role.holdScopes();
      driver.publish();
    },
  };
}

export function audience({ role, settings }: Driver): Audience {
  return {
    isOpen: (tab) => role.tabs?.scopes.has(tab) ?? false,
    isOwner: () => role.state === "owner",
    mayLoseRejections: () => role.tabs?.hasMetEarlierRelease ?? false,
    acknowledge: (id) => role.tabs?.acknowledge(id),
    onRejected: settings.onRejected,
  };
}
