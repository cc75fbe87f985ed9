// Browser storage, which can be full or disabled. The console then works without it.

type Area = "localStorage" | "sessionStorage";

export function stored(area: Area, key: string): string | undefined {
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
    return true;
  } catch {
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
