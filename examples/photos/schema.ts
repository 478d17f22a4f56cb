import { boolean, integer, pgTable, text } from 'drizzle-orm/pg-core'

export const ALBUMS = ['harbour', 'dunes']

export const photos = pgTable('album_photos', {
  id: integer().primaryKey().generatedAlwaysAsIdentity(),
  album: text().notNull(),
  caption: text().notNull(),
  shared: boolean().notNull().default(false),
})

export type Photo = typeof photos.$inferSelect

export const SETUP = `
  CREATE TABLE album_photos (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    album text NOT NULL,
    caption text NOT NULL,
    shared boolean NOT NULL DEFAULT false
  );
  INSERT INTO album_photos (album, caption)
  VALUES ('harbour', 'The harbour at seven'), ('harbour', 'Low tide'), ('dunes', 'After the storm')`
