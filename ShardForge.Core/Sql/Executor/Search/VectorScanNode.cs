using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Search;

/// <summary>Reads all rows of a table that pass its conditions, in nearly the order of their distance from a vector.</summary>
/// <remarks>
/// A row that the index finds late is returned late, and never dropped. When the index has no more rows or would cost more than a scan,
/// the rest comes from <see cref="Exact"/>. So whatever filters and joins follow, a limit gets its rows, which a sort above then orders.
/// Only the rows beyond a <see cref="DistanceThreshold"/> are left out, which the consumer would drop.
/// </remarks>
/// <param name="table">The table to read.</param>
/// <param name="index">The vector index.</param>
/// <param name="distance">The order, with its <see cref="SortKey.Nearest"/>.</param>
/// <param name="target">The operand of the distance that does not depend on the row.</param>
internal sealed class VectorScanNode(Table table, TableIndex index, SortKey distance, BoundExpression target) : PlanNode
{
    // The first pass of the exact plan keeps this many rows more than are expected to be read.
    private const int SpareRows = 64;

    // An inverted index that finds this many rows is faster than any search of the lists.
    private const int MatchesMin = 200;

    /// <summary>A scan of the whole table, which decodes and filters the rows that the index finds.</summary>
    public required TableScanNode Rows { get; init; }

    /// <summary>The best plan for the same rows without this index, in any order.</summary>
    public required PlanNode Exact { get; init; }

    /// <summary>The cost of <see cref="Exact"/>, as a share of that of reading the whole table.</summary>
    public required double ExactShare { get; init; }

    /// <summary>The values that tell the table's rows apart.</summary>
    public required BoundExpression[] Identity { get; init; }

    public required string Alias { get; init; }

    public VectorLayout Layout { get; } = table.Storage.LayoutOf(index).Vectors!;

    public BoundExpression Distance => distance.Value;

    public override IReadOnlyList<SortKey> Order => [distance];

    public override IEnumerable<BoundExpression?> Reads =>
    [
        Distance, distance.Nearest!.Limit, distance.Nearest.Offset, .. distance.Nearest.Thresholds.SelectMany(static each => each.Reads),
        .. Identity, .. Rows.Reads,
    ];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => Rows.Outputs;

    public override string Describe() =>
        $"Vector Index Scan using {index.Name} on {(Alias == table.Name ? table.Name : $"{table.Name} {Alias}")}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() =>
        [("Node Type", "Vector Index Scan"), ("Index Name", index.Name), ("Relation Name", table.Name), ("Alias", Alias)];

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        long wanted = Math.Clamp(LimitNode.CountWanted(distance.Nearest!.Limit, distance.Nearest.Offset, run, seed), 1, int.MaxValue);
        using StatementMemory.Share memory = run.Memory.Open();
        HashSet<SqlValue[]> returned = new(new RowComparer(Identity.Select(static each => each.Type)));
        if (Rows.FindOldRows(run) is null && run.Context.Server is { } server
            && VectorSettings.BreadthOf(index, server.Session.Settings) is { } breadth && TryPrepare(run, seed) is { } search
            && await TryFindMatchesAsync(MatchesMin, run, seed).ConfigureAwait(false) is null)
        {
            run.Tally?.Of(UsageKey.Of(table, index.Id)).Scans += 1;
            await foreach (List<SqlValue[]> rows in search.RunAsync(wanted, breadth, memory).ConfigureAwait(false))
            {
                rows.ForEach(row => IsNew(row));
                run.Tally?.Of(UsageKey.Of(table, index.Id)).RowsRead += rows.Count;
                yield return rows;
            }

            if (search.HasPassedThreshold)
                yield break;
        }

        // The shards can run a top-N sort, and it is nearly always enough. Only the second pass sorts all rows.
        long count = returned.Count + wanted + SpareRows;
        await foreach (List<SqlValue[]> rows in new SortNode(Exact, Order, new ConstantValue(SqlTypes.Int8, SqlValue.From(count)))
            .RunAsync(run, seed).ConfigureAwait(false))
        {
            count -= rows.Count;
            if (rows.FindAll(IsNew) is [_, ..] others)
                yield return others;
        }

        if (count > 0)
            yield break;
        await foreach (List<SqlValue[]> rows in new SortNode(Exact, Order).RunAsync(run, seed).ConfigureAwait(false))
        {
            if (rows.FindAll(row => !returned.Contains(RowComparer.KeyOf(Identity, row, run))) is [_, ..] others)
                yield return others;
        }

        bool IsNew(SqlValue[] row)
        {
            SqlValue[] identity = RowComparer.KeyOf(Identity, row, run);
            memory.Add(identity);
            return returned.Add(identity);
        }
    }

    /// <summary>Returns the keys that an inverted index finds for the conditions, or null if there is none or it finds more.</summary>
    /// <remarks>One plan serves rare and common tags, so each execution asks.</remarks>
    public ValueTask<List<byte[]>?> TryFindMatchesAsync(long countMax, StatementRun run, SqlValue[] seed) =>
        Exact is InvertedScanNode tokens ? tokens.TryFindKeysAsync(countMax, run, seed) : default;

    private VectorSearch? TryPrepare(StatementRun run, SqlValue[] seed)
    {
        try
        {
            SqlValue vector = target.Evaluate(seed, run);
            if (Layout.PointOf(vector) is not { } point)
                return null;
            double distanceMax = double.PositiveInfinity;
            foreach (DistanceThreshold threshold in distance.Nearest!.Thresholds)
                distanceMax = Math.Min(distanceMax, threshold.Solve(vector, seed, run));
            return new VectorSearch(this, point, distanceMax, run, seed);
        }
        catch (SqlException)
        {
            return null;        // the exact plan raises the error itself if a row gets that far
        }
    }
}
