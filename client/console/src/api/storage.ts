// Browser storage, which can be full or disabled. A value then lasts only until the page is reloaded.

type Area = "localStorage" | "sessionStorage";

const unsaved: Record<Area, Map<string, string | undefined>> = { localStorage: new Map(), sessionStorage: new Map() };

export function stored(area: Area, key: string): string | undefined {
  if (unsaved[area].has(key)) return unsaved[area].get(key);
  try {
    return window[area].getItem(`annals.${key}`) ?? undefined;
  } catch {
    return undefined;
  }
}

/** Returns whether the value will survive a reload. */
export function store(area: Area, key: string, value: string | undefined): boolean {
  if (tryStore(area, key, value)) return true;
  // A reload must not bring back the draft or the credential that this one replaces.
  if (area === "sessionStorage") tryStore(area, key, undefined);
  unsaved[area].set(key, value);
  return false;
}

/** Like `store`, but a failure changes nothing. */
export function tryStore(area: Area, key: string, value: string | undefined): boolean {
  try {
    if (value === undefined) window[area].removeItem(`annals.${key}`);
    else window[area].setItem(`annals.${key}`, value);
    unsaved[area].delete(key);
    return true;
  } catch {
    return false;
  }
}

export const hasUnsaved = (area: Area): boolean => [...unsaved[area].values()].some((value) => value !== undefined);

export function clearSession(): void {
  try {
    for (const key of Object.keys(sessionStorage)) if (key.startsWith("annals.")) sessionStorage.removeItem(key);
  } catch {
    // Nothing was stored.
  }
}
