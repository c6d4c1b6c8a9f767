export const LikelyMatch = (_: { contactId: string }) => null;
