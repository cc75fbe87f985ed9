import { Component, type ReactNode, Suspense } from "react";
import { Button } from "./Button.tsx";
import { Empty, Skeleton } from "./States.tsx";

/** Waits for code that loads on demand. During an upgrade, another server may not have its file. */
export class Boundary extends Component<{ children: ReactNode }, { error?: Error }> {
  override state: { error?: Error } = {};

  static getDerivedStateFromError(error: Error) {
    return { error };
  }

  override render() {
    if (!this.state.error) return <Suspense fallback={<Skeleton />}>{this.props.children}</Suspense>;
    return (
      <Empty icon="alert" title="This part of the console did not load">
        <p>The server may have been upgraded, or could not be reached. {this.state.error.message}</p>
        <Button onClick={() => location.reload()}>Reload</Button>
      </Empty>
    );
  }
}
