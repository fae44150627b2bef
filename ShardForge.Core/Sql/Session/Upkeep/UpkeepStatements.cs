using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Upkeep;

/// <summary>The statements that a node runs for itself, as the administrator, in the database of their table.</summary>
internal static class UpkeepStatements
{
    public static string NameOf(Table table, string relation) => $"{Identifiers.Quote(table.Schema)}.{Identifiers.Quote(relation)}";

    public static SqlSession OpenSession(SqlEngine engine, Table table) =>
        new(engine.For(table.Catalog!.Databases.Find(table.Catalog.Database)!));

    /// <summary>Rebuilds an index with the settings that it has recorded, while clients write.</summary>
    public static Task ReindexAsync(SqlEngine engine, Table table, TableIndex index) =>
        RunAsync(engine, table, $"REINDEX INDEX CONCURRENTLY {NameOf(table, index.Name)}", index.Settings ?? []);

    /// <summary>Takes one step after a change of ICU for a table's indexes.</summary>
    public static async Task ReindexAsync(SqlEngine engine, Table table, IcuStep step)
    {
        using SqlSession session = OpenSession(engine, table);
        ParsedStatement parsed = SqlParser.Parse($"REINDEX TABLE CONCURRENTLY {NameOf(table, table.Name)}")[0];
        PreparedText text = new([parsed with { Statement = (Reindex)parsed.Statement with { Icu = step } }], parameterNames: null);
        using ScriptRun script = session.Start(text, [], isFirstOfBatch: true, isLastOfBatch: true, engine.Client.Context.Stopping);
        await script.NextAsync().ConfigureAwait(false);
    }

    /// <summary>Runs one statement. Each of the <paramref name="settings"/> is written as <c>name=value</c>.</summary>
    public static async Task RunAsync(SqlEngine engine, Table table, string statement, IEnumerable<string> settings)
    {
        using SqlSession session = OpenSession(engine, table);
        foreach (string[] setting in settings.Select(static each => each.Split('=', 2)))
            session.Settings.Set(setting[0], [setting[1]], isLocal: false);
        using ScriptRun script = session.Start(
            statement, [], parameterNames: null, isFirstOfBatch: true, isLastOfBatch: true, engine.Client.Context.Stopping);
        await script.NextAsync().ConfigureAwait(false);
    }
}
