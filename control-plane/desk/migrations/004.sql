-- What the mesh found out about the caller.
ALTER TABLE call ADD COLUMN verstat TEXT;
ALTER TABLE call ADD COLUMN screening_action TEXT;
ALTER TABLE call ADD COLUMN screening_reasons TEXT; -- separated by commas
