// Browser storage, which can be full or disabled. A value then lasts only until the page is reloaded.

type Area = "localStorage" | "sessionStorage";

const unsaved = new Map<string, string | undefined>();

export function stored(area: Area, key: string): string | undefined {
  if (unsaved.has(key)) return unsaved.get(key);
  try {
    return window[area].getItem(`annals.${key}`) ?? undefined;
  } catch {
    return undefined;
  }
}

export function store(area: Area, key: string, value: string | undefined): boolean {
  try {
    if (value === undefined) window[area].removeItem(`annals.${key}`);
    else window[area].setItem(`annals.${key}`, value);
    unsaved.delete(key);
    return true;
  } catch {
    unsaved.set(key, value);
    return false;
  }
}

export function clearSession(): void {
  try {
    for (const key of Object.keys(sessionStorage)) if (key.startsWith("annals.")) sessionStorage.removeItem(key);
  } catch {
    // Nothing was stored.
  }
}
