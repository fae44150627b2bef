using System.Collections.Concurrent;
using System.IO.Hashing;
using System.Text;
using ShardForge.Follow.Changes;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>Compares the rows of two snapshots in any order, and in little memory.</summary>
/// <remarks>
/// The hashes of the rows' text are summed in buckets, which the key chooses. Only if a bucket differs are the tables read once more,
/// to find examples among the rows of a few such buckets.
/// </remarks>
internal static class RowComparison
{
    private const int Buckets = 4096, ExamplesMax = 5, ShownBytesMax = 200;

    private delegate void RowAction(int bucket, UInt128 hash, ReadOnlySpan<byte> key);

    public static async Task<IReadOnlyList<TableComparison>> RunAsync(
        Attempt attempt, List<FollowedTable> tables, int jobs, string sourceSnapshot, string targetSnapshot,
        CancellationToken cancellationToken)
    {
        ConcurrentBag<TableComparison> results = [];
        await Workers.ForEachAsync(tables, jobs, token => attempt.OpenReaderAsync(attempt.Source.Endpoint, token),
            token => attempt.OpenReaderAsync(attempt.Target.Endpoint, token), async (table, source, target) =>
            {
                if (!await attempt.TryBeginReadingAsync(source, sourceSnapshot, table.Source))
                    throw new RestartException($"The source has rewritten {table.Source.Name} during the comparison, which starts again.");
                await target.BeginAtSnapshotAsync(targetSnapshot);
                results.Add(await CompareAsync(table, source, target));
                await source.ExecuteAsync("commit");
                await target.ExecuteAsync("commit");
            }, cancellationToken);
        return [.. results.OrderBy(static result => result.Table, StringComparer.Ordinal)];
    }

    private static async Task<TableComparison> CompareAsync(FollowedTable table, Link source, Link target)
    {
        Column[] key = Array.ConvertAll(table.Source.Key, at => table.Source.Carried[at]);
        Column[] columns = [.. key.Union(table.Source.Columns)];
        Task ReadBothAsync(Func<int, RowAction> actionOf) => Task.WhenAll(
            ReadAsync(source, TableCopy.Select(table.Source, columns), key.Length, actionOf(0)),
            ReadAsync(target, TableCopy.Select(table.Target, columns), key.Length, actionOf(1)));

        UInt128[][] sums = [new UInt128[Buckets], new UInt128[Buckets]];
        long[] counts = [0, 0];
        await ReadBothAsync(side => (bucket, hash, _) =>
            (sums[side][bucket], counts[side]) = (sums[side][bucket] + hash, counts[side] + 1));
        int[] different = [.. Enumerable.Range(0, Buckets).Where(at => sums[0][at] != sums[1][at]).Take(ExamplesMax)];
        if (different.Length == 0)
            return new TableComparison(table.Source.Name, counts[0], counts[1], IsEqual: true, []);

        Dictionary<string, UInt128>[] rows = [[], []];
        await ReadBothAsync(side => (bucket, hash, name) =>
        {
            if (!different.Contains(bucket))
                return;
            string shown = Encoding.UTF8.GetString(name).Replace("\t", ", ", StringComparison.Ordinal);
            rows[side][shown] = rows[side].GetValueOrDefault(shown) + hash;
        });
        return new TableComparison(table.Source.Name, counts[0], counts[1], IsEqual: false, [.. rows[0].Keys.Union(rows[1].Keys)
            .Where(name => rows[0].GetValueOrDefault(name) != rows[1].GetValueOrDefault(name)).Order(StringComparer.Ordinal)
            .Take(ExamplesMax).Select(name => !rows[1].ContainsKey(name) ? $"({name}) is only in the source"
                : !rows[0].ContainsKey(name) ? $"({name}) is only in the target" : $"({name}) differs")]);
    }

    private static Task ReadAsync(Link link, string query, int keyColumns, RowAction action)
    {
        XxHash128 hash = new();
        byte[] head = new byte[ShownBytesMax];
        int length = 0;
        return link.CopyOutAsync(query, block =>
        {
            // A row may begin in one block and end in another.
            for (ReadOnlySpan<byte> rest = block.Span; !rest.IsEmpty;)
            {
                int end = rest.IndexOf((byte)'\n');
                ReadOnlySpan<byte> part = end < 0 ? rest : rest[..end];
                hash.Append(part);
                int kept = Math.Min(part.Length, head.Length - length);
                part[..kept].CopyTo(head.AsSpan(length));
                length += kept;
                if (end < 0)
                    break;
                ReadOnlySpan<byte> key = FirstColumns(head.AsSpan(0, length), keyColumns);
                action((int)(XxHash3.HashToUInt64(key) % Buckets), hash.GetCurrentHashAsUInt128(), key);
                hash.Reset();
                length = 0;
                rest = rest[(end + 1)..];
            }

            return Task.CompletedTask;
        });
    }

    // Without a key, a row is named by its beginning.
    private static ReadOnlySpan<byte> FirstColumns(ReadOnlySpan<byte> row, int count)
    {
        for (int at = 0; at < row.Length; at++)
        {
            if (row[at] == '\t' && --count == 0)
                return row[..at];
        }

        return row;
    }
}
