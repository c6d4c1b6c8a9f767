import { useEffect, useState } from "preact/hooks";
import { Meter } from "ui";
import type { Call, CallControls } from "voxmesh";

const INTERVAL_MS = 250;
/** The level at which a meter is empty. */
const FLOOR_DB = -60;

/** Turns an amplitude into the share of a meter. Both are from 0 to 1. */
export const loudness = (amplitude: number) =>
  Math.max(0, 1 - (20 * Math.log10(amplitude)) / FLOOR_DB);

/** Shows how loud the other party is. Only the tab that is the phone has the audio. */
export function CallLevel({ call }: { call?: CallControls }) {
  const connection = (call as Partial<Call> | undefined)?.connection;
  const [level, setLevel] = useState(0);
  useEffect(() => {
    const read = async () => {
      const reports = await connection?.getReceivers()[0]?.getStats();
      reports?.forEach(({ type, audioLevel = 0 }) => {
        if (type === "inbound-rtp") setLevel(loudness(audioLevel));
      });
    };
    // A connection that has just closed has no statistics.
    const timer =
      connection &&
      setInterval(() => document.hidden || read().catch(() => setLevel(0)), INTERVAL_MS);
    return () => clearInterval(timer);
  }, [connection]);
  return connection ? <Meter share={level} tone="ok" /> : null;
}
