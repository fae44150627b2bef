using ShardForge.Mvcc;
using ShardForge.Storage;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>Asks a replica to draw cells among the keys that begin with a prefix.</summary>
internal sealed record CellRequest(int Shard, byte[] Prefix, int Count, int Seed);

/// <summary>The number of cells in a shard, and the start and the end of each cell that was drawn.</summary>
internal sealed record CellAnswer(long CellCount, List<byte[][]> Drawn);

/// <summary>Random key ranges of about a block each, in random order, out of <paramref name="CellCount"/> that make up a table.</summary>
/// <remarks>
/// The storage engines only suggest the bounds, and the rows are then read by ordinary scans. Every row is in exactly one cell, so old
/// versions, tombstones and a replica that lags make the sample less even, but do not bias it.
/// </remarks>
internal sealed record BlockSample(long CellCount, List<PlacedRange> Cells)
{
    // With the default size of blocks, a table of less than 64 MB is read whole.
    private const int CellCountMin = 16_000;

    private const int DrawnMax = 4_000, DrawnOneIn = 16, DrawnAtOnce = 1_000;

    /// <summary>Draws the cells of the keys with a prefix.</summary>
    /// <param name="prefix">The prefix of a table's rows.</param>
    /// <param name="shards">The shards that may have such keys, each with its part of the table's slots.</param>
    /// <param name="ask">Asks a replica of a shard, and returns null if none can answer.</param>
    /// <param name="random">The source of the draws.</param>
    /// <returns>Null if the table is small, or some shard cannot tell its cells.</returns>
    public static async Task<BlockSample?> DrawAsync(
        byte[] prefix, (int Shard, SlotRange Slots)[] shards, Func<CellRequest, Task<CellAnswer?>> ask, Random random)
    {
        CellAnswer?[] sizes =
            await Task.WhenAll(shards.Select(each => ask(new CellRequest(each.Shard, prefix, Count: 0, Seed: 0)))).ConfigureAwait(false);
        long total = sizes.Sum(static each => each?.CellCount ?? 0);
        if (total < CellCountMin || sizes.Contains(null))
            return null;
        double share = Math.Min(1.0 / DrawnOneIn, (double)DrawnMax / total);
        List<PlacedRange> cells = [];
        int drawnCount = 0;
        foreach (((int shard, SlotRange slots), CellAnswer? size) in shards.Zip(sizes))
        {
            // Flushes and publishing change the number of cells. So what is left to draw is a share of the shard, and not a count.
            List<byte[][]> drawn = [];
            (long cellCount, double left, double rounding) = (size!.CellCount, share, random.NextDouble());
            while (CountLeft() > 0)
            {
                CellRequest request = new(shard, prefix, Math.Min(CountLeft(), DrawnAtOnce), (int)(random.NextDouble() * int.MaxValue));
                if (await ask(request).ConfigureAwait(false) is not { } answer)
                    return null;
                cellCount = answer.CellCount;
                byte[][][] kept = [.. answer.Drawn.OrderBy(_ => random.NextDouble()).Take(CountLeft())];
                drawn.AddRange(kept);
                left -= (double)kept.Length / cellCount;
            }

            drawnCount += drawn.Count;

            // A flush between two requests moves the bounds, so cells can overlap. A row that was read twice would look like a duplicate.
            byte[] reached = [];
            foreach (byte[][] cell in
                drawn.OrderBy(static each => each[0], ByteOrder.Instance).ThenBy(static each => each[1], ByteOrder.Instance))
            {
                if (cell[0].AsSpan().SequenceCompareTo(reached) < 0)
                    continue;
                cells.Add(new PlacedRange(KeyRange.Between(cell[0], cell[1]), slots));
                reached = cell[1];
            }

            int CountLeft() => (int)((left * cellCount) + rounding);
        }

        return new BlockSample((long)(drawnCount / share), [.. cells.OrderBy(_ => random.NextDouble())]);
    }

    /// <summary>Draws from this node's replica. Returns null if there is none, or its engine cannot do that.</summary>
    public static CellAnswer? Answer(TransactionContext context, CellRequest request)
    {
        if (context.FindLocalReplica?.Invoke(new ShardId(request.Shard)) is not { } replica)
            return null;

        // The rows of a load that has just ended are still staged writes (R89), whose keys have another head.
        byte[] prefix = request.Prefix;
        KeyRange all = KeyRange.Prefix(prefix);
        byte[][] heads =
        [
            MvccKey.PrefixRange(KeySpace.Version, prefix).Start.ToArray(),
            .. replica.Staged.Where(each => each.Overlaps(all))
                .Select(each => StagedKey.Before(each.Id, prefix)[..^MvccKey.TerminatorBytes]),
        ];
        CellAnswer? answer = null;
        try
        {
            replica.TryReadEngine((engine, _) => answer =
                (engine as IRangeSampler)?.Sample(heads, request.Count, new Random(request.Seed)) is var (count, drawn)
                    ? new(count, drawn.ConvertAll(cell => new[] { KeyOf(cell.Start), KeyOf(cell.End) })) : null);
        }
        catch (Exception error) when (error is ShardForgeException or IOException or ObjectDisposedException)
        {
            // The scan of the whole table reports what is wrong.
        }

        return answer;

        byte[] KeyOf(byte[]? bound) => bound is null ? all.End.ToArray() : [.. prefix, .. MvccKey.ReadBound(bound)];
    }
}
