// snippet: first-run
using System.Data.Common;
using ShardForge;
// end

namespace ShardForge.Samples;

/// <summary>The first program of README.md. A test compares the marked lines with the page.</summary>
public static class ReadmeSnippets
{
    public static async Task SingleNodeAsync()
    {
        // snippet: first-run
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = "data" });

        await db.PutAsync("greeting", "Hello");                         // keys and values

        await using DbCommand command = db.Sql.CreateCommand(           // tables, through ADO.NET
            """
            create table if not exists runs (id serial primary key, at timestamptz default now());
            insert into runs default values returning id;
            """);
        Console.WriteLine($"{await db.GetStringAsync("greeting")}, run {await command.ExecuteScalarAsync()}");
        // end
    }
}
