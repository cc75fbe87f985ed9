import { Icon } from "../components/Icon.tsx";
import logo from "../logo.svg";
import { useRoute } from "../state/route.ts";
import { DATABASE_SCREENS, type Screen, SERVER_SCREENS } from "./screens.ts";

export function Sidebar({ current, onSkip }: { current: Screen; onSkip: () => void }) {
  const route = useRoute();
  const database = route.get("db");
  const item = (screen: Screen) => (
    <a key={screen.name} href={route.to(screen.name)} aria-current={screen === current ? "page" : undefined}>
      <Icon name={screen.icon} />
      {screen.title}
    </a>
  );
  return (
    <nav className="sidebar" aria-label="Screens">
      <button type="button" className="button skip" onClick={onSkip}>
        Skip to content
      </button>
      <div className="brand">
        <img src={logo} alt="" width={26} height={26} />
        <span>Annals</span>
      </div>
      {database !== undefined && <div className="group">{DATABASE_SCREENS.map(item)}</div>}
      <div className="group">{SERVER_SCREENS.map(item)}</div>
      <div className="about">
        <a href="../v1/docs">HTTP API</a>
        <a href="licenses.txt">Licenses</a>
      </div>
    </nav>
  );
}
