CREATE TABLE IF NOT EXISTS `tidemark_positions_missing` (reporter varbinary(255) PRIMARY KEY, reported datetime(6) NOT NULL) ENGINE = InnoDB;
CREATE TABLE IF NOT EXISTS `tidemark_positions` (user_key varbinary(64), lineage varbinary(48), position decimal(20) NOT NULL, settled decimal(20) NOT NULL, reign varbinary(16) NOT NULL, touched datetime(6) NOT NULL, PRIMARY KEY (user_key, lineage), KEY (touched)) ENGINE = InnoDB;
INSERT INTO `tidemark_positions` VALUES ('72b4bba5898aab579f0a801d670baee5d3803c64682a26fbff345db311c73851', '7000000000000000001/1', '100', '-1', 'first term', '2027-01-05 09:29:04.455154');
CREATE TABLE IF NOT EXISTS `tidemark_canary` (id varchar(64) PRIMARY KEY, n bigint NOT NULL, written_at datetime NOT NULL);
INSERT INTO `tidemark_canary` VALUES ('web-1', '7', '2027-01-05 09:29:04');
