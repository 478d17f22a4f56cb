CREATE TABLE IF NOT EXISTS tidemark_store_mark (id int PRIMARY KEY, ends bigint NOT NULL, writer varbinary(300) NOT NULL, floor_position blob, reign varbinary(16) NOT NULL) ENGINE = InnoDB;
INSERT INTO tidemark_store_mark VALUES (1, '1799141347587400', 'process 7 on web-1', '[[\"7000000000000000001/1\",\"100\"]]', 'first term');
