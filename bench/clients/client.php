<?php
// PDO, with its defaults. See programs.mjs.
function open(string $url): PDO
{
    ['host' => $host, 'port' => $port, 'path' => $path, 'user' => $user, 'pass' => $password] = parse_url($url);
    return new PDO("pgsql:host=$host;port=$port;dbname=" . ltrim($path, '/'), $user, $password);
}

function countOf(PDO $db, int $id): int
{
    $select = $db->prepare('SELECT id FROM notes WHERE id = :id');
    $select->execute(['id' => $id]);
    return count($select->fetchAll());
}

$writer = getenv('WRITE_URL') ? open(getenv('WRITE_URL')) : null;
$reader = open(getenv('READ_URL'));
$found = 0;
foreach (array_map('intval', explode(' ', getenv('IDS'))) as $id) {
    if ($writer && $id % 2 === 1) {
        $writer->beginTransaction();
        countOf($writer, $id);
    }
    $writer?->prepare('INSERT INTO notes VALUES (:id)')->execute(['id' => $id]);
    if ($writer?->inTransaction()) $writer->commit();
    $found += countOf($reader, $id);
}
echo "$found\n";
