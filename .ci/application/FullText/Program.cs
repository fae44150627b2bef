using System.Data.Common;
using ShardForge;

await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = args[0] });
int failures = 0;

// Stored vectors hold these stems, so they must not change. They are those of PostgreSQL 16.
foreach ((string language, string text, string expected) in new[]
{
    ("french", "des maisons chantaient", "'chant':3 'maison':2"),
    ("german", "Die Häuser und Ergebnisse", "'ergebnis':4 'haus':2"),
    ("hungarian", "a környezetből", "'környezet':2"),
    ("russian", "Человек и книги", "'книг':3 'человек':1"),
    ("spanish", "las canciones", "'cancion':2"),
})
{
    await using DbCommand command = db.Sql.CreateCommand($"select to_tsvector('{language}', '{text}')");
    string vector = (string)await command.ExecuteScalarAsync();
    Console.WriteLine($"{language}: {vector}");
    failures += vector == expected ? 0 : 1;
}

return failures;
