import { useSettings } from "../../platform/api";

export function useConversationOutcomes() {
  const { conversation_dispositions = [], dispositions = [] } = useSettings() ?? {};
  return conversation_dispositions.length > 0 ? conversation_dispositions : dispositions;
}
