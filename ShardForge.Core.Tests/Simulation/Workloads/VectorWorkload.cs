using System.Globalization;

namespace ShardForge.Tests.Simulation;

/// <summary>Searches of a vector index beside writes that make its lists split and dissolve, and beside rebuilds.</summary>
/// <remarks>
/// A search is compared with a plain scan in the same snapshot. It must return its limit, in order, and only rows of that scan. The final
/// check of all tables covers the index.
/// </remarks>
internal sealed class VectorWorkload(Dice dice) : Workload
{
    private const int BatchRows = 24, Kinds = 10;
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock;

    private const string Insert = """
        insert into points select $1::int + i, i % 10, array[$2::int + i * 7 % 11, i * 5 % 13, $2::int % 7]::vector
        from generate_series(0, $3::int - 1) i
        """;

    private readonly Outcomes _batches = new("batch of points");
    private readonly string _method = dice.Pick("hnsw", "ivfflat");

    public override IEnumerable<Func<Client, Task>> Roles => [ChangeAsync, SearchAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await sql.QueryAsync($"""
            create extension vector; create table points (id int primary key, kind int, v vector(3));
            create index on points using {_method} (v vector_l2_ops)
            """);
        List<string?[]> plan = await sql.QueryAsync($"explain {SearchOf("[0,0,0]", Kinds, 5)}");
        if (!plan.Exists(static line => line[0]!.Contains("Vector Index Scan", StringComparison.Ordinal)))
            Report.Fail("The search does not use the vector index.");
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string?[]> stored = await sql.QueryAsync($"select id / {BatchRows} from points where id % {BatchRows} = 0");
        _batches.Check(stored.Select(static row => row[0]));
        await CompareAsync(sql, "[0,0,0]", Kinds, 100_000);
    }

    private static string SearchOf(string target, int kinds, int limit) =>
        $"select id, v::text from points where kind < {kinds} order by v <-> '{target}' limit {limit}";

    private static int SquaredDistance(string from, string to) => Parse(from).Zip(Parse(to), static (a, b) => (a - b) * (a - b)).Sum();

    private static IEnumerable<int> Parse(string point) =>
        point[1..^1].Split(',').Select(static x => int.Parse(x, CultureInfo.InvariantCulture));

    private static async Task CompareAsync(ISqlSession sql, string target, int kinds, int limit)
    {
        string search = SearchOf(target, kinds, limit);
        List<string?[]> found = await sql.QueryAsync(search);
        HashSet<(string?, string?)> rows =
            [.. (await sql.QueryAsync($"select id, v::text from points where kind < {kinds}")).Select(static row => (row[0], row[1]))];
        if (found.Count != Math.Min(limit, rows.Count))
            Report.Fail($"'{search}' returns {found.Count} rows, although {rows.Count} pass its filter.");
        if (found.Find(row => !rows.Remove((row[0], row[1]))) is { } wrong)
            Report.Fail($"'{search}' returns row {wrong[0]} at {wrong[1]} twice, or although its snapshot does not have that.");
        int[] distances = [.. found.Select(row => SquaredDistance(target, row[1]!))];
        if (!distances.SequenceEqual(distances.Order()))
            Report.Fail($"'{search}' returns the squared distances {string.Join(' ', distances)}.");
    }

    private string AnyPoint() => $"[{dice.Below(100)},{dice.Below(13)},{dice.Below(7)}]";

    private Task ChangeAsync(Client client) => WriteAsync(client, searches: false);

    private Task SearchAsync(Client client) => WriteAsync(client, searches: true);

    // The first row of a batch is never deleted, and so tells whether the batch is stored.
    private async Task WriteAsync(Client client, bool searches)
    {
        int? batch = dice.OneIn(searches ? 6 : 2) ? _batches.Add() : null;
        int old = BatchRows * (_batches.Acknowledged.Count == 0 ? 0 : dice.Pick(_batches.Acknowledged));
        string change = dice.Pick(
            $"update points set v = '{AnyPoint()}' where id between {old} and {old + dice.Below(BatchRows)}",
            $"delete from points where id between {old + 1} and {old + BatchRows - 1}",
            $"update points set kind = {dice.Below(Kinds)} where id = {old}");
        change = !searches && dice.OneIn(20) ? "reindex table points" : change;
        string what = searches ? "searches the points" : batch is null ? $"runs {change}" : $"inserts batch {batch} of points";
        Outcome outcome = await client.SqlAsync(what, Kind, async sql =>
        {
            if (searches)
                await sql.QueryAsync("begin isolation level repeatable read");
            if (batch is { } number)
                await sql.QueryAsync(Insert, number * BatchRows, dice.Below(90), dice.Pick(1, 6, BatchRows));
            else if (!searches || dice.OneIn(3))
                await sql.QueryAsync(change);
            if (!searches)
                return;
            if (dice.OneIn(3))
                await client.LingerAsync();
            await CompareAsync(sql, AnyPoint(), dice.Pick(1, Kinds), dice.Pick(1, 10, 100_000));
            await sql.QueryAsync("commit");
        });
        if (batch is { } added)
            _batches[added] = outcome;
    }
}
