using System.Text.RegularExpressions;
using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>DDL for every kind of object, from all nodes, beside writes and table feeds. <c>Catalog.txt</c> has the statements.</summary>
/// <remarks>The check of all tables finds an object that refers to a missing one. <see cref="CatalogCopies"/> checks the rest.</remarks>
internal sealed partial class CatalogWorkload(Dice dice) : Workload
{
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock | CallKind.MayBeInvalid;

    private readonly string[] _lines = [.. Scope.ReadLines("Catalog.txt")];
    private readonly int _skipsOneIn = dice.Pick(0, 0, 8);

    public override IEnumerable<Func<Client, Task>> Roles => [MigrateAsync, FollowAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await sql.QueryAsync("""
            create table if not exists c_items (id int primary key, n int);
            create table if not exists c_parts (id int, region int, n int, primary key (region, id)) partition by range (region, id)
            """);
        foreach (string line in _lines.Where(line => line[0] == '+' && !dice.OneIn(_skipsOneIn)))
        {
            try
            {
                await sql.QueryAsync(Expand(line));
            }
            catch (System.Data.Common.DbException error) when (ErrorJudge.IsInvalid(error.SqlState!))
            {
                Report.Detail($"cannot run {line}: {error.Message}");
            }
        }
    }

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => CatalogCopies.CheckAsync(db, dice);

    [GeneratedRegex(@"\{[^{}]*\}")]
    private static partial Regex Choice();

    private static string RowOf(TableRow row) => $"({row["id"]} {row["n"]})";

    // The changes of a feed must lead from the rows of one position to those of the next.
    private static Task FollowAsync(Client client) => client.Node.Process.Host.Index % 2 == 1 ? Task.CompletedTask
        : client.CallAsync("follows a table", CallKind.Endless | CallKind.MayBeInvalid, async token =>
        {
            string table = client.Dice.Pick("c_items", "c_parts", "c_plain");
            FeedPosition start = await client.Db.GetFeedPositionAsync(token);
            List<string> rows = await client.Db.Sql.ReadTableAsync(table, start, token).Select(RowOf).ToListAsync(token);
            await foreach (TableChangeSet set in client.Db.Sql.WatchTableAsync(table, start, null, token).Take(client.Dice.Pick(5, 50)))
            {
                if (set.IsProgress && !client.Dice.OneIn(4))
                    continue;
                List<string> due = await set.ReadRowsAsync(token).Select(RowOf).Order(StringComparer.Ordinal).ToListAsync(token);
                bool applies = set.Changes.All(change => change.Old is null || rows.Remove(RowOf(change.Old)));
                rows.AddRange(set.Changes.Select(static change => change.New).OfType<TableRow>().Select(RowOf));
                if (!set.IsReset && (!applies || !rows.Order(StringComparer.Ordinal).SequenceEqual(due, StringComparer.Ordinal)))
                    Report.Fail($"At {set.Position}, the feed of {table} has led to {string.Concat(rows)}, not {string.Concat(due)}.");
                rows = due;
            }
        });

    private string Expand(string line) => Choice().Replace(line.TrimStart('+', ' '), choice => dice.Pick(choice.Value[1..^1].Split('|')));

    private Task MigrateAsync(Client client)
    {
        string[] statements = [.. Enumerable.Range(0, dice.Pick(1, 1, 1, 2, 3)).Select(_ => Expand(dice.Pick(_lines)))];
        string? end = statements.Length == 1 && !dice.OneIn(3) ? null : dice.Pick("commit", "commit", "commit", "rollback");
        return client.SqlAsync($"runs {string.Join("; ", statements)}; {end}", Kind, async sql =>
        {
            await (end is null ? Task.CompletedTask : sql.QueryAsync("begin"));
            foreach ((int i, string statement) in statements.Index())
                await sql.QueryAsync(i > 0 && dice.OneIn(4) ? $"savepoint s; {statement}; rollback to s" : statement);
            await (end is not null && dice.OneIn(2) ? client.LingerAsync() : Task.CompletedTask);
            await (end is null ? Task.CompletedTask : sql.QueryAsync(end));
        });
    }
}
