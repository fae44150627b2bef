using System.Numerics;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Planner.Statistics;

/// <summary>Reads rows to compute statistics: all of a table or random blocks for ANALYZE, or a quick sample for the planner.</summary>
internal sealed class TableSampler(Table table, TableSampler.Scanner scan, CancellationToken cancellationToken)
{
    /// <summary>The most rows that a quick sample reads. The sample of a smaller table is exact.</summary>
    public const int QuickRowsMax = 2_048;

    private const int QuickBytesMax = 2 * 1024 * 1024;
    private const int TokenBytesMax = 512 * 1024;
    private const int SampleRowsMax = 30_000;
    private const int SampleBytesMax = 16 * 1024 * 1024;

    // Neighbouring rows tell less than random ones, so a sample of blocks has more. With too few blocks that have rows, it is given up.
    private const int BlockRowsMax = 90_000, FilledCellsMin = 300;

    private const double GrowthMax = 100_000;

    private readonly PlacedRange _rows =
        new(NamespaceKey.Prefix(KeyNamespace.Tables, table.Storage.LayoutOf(table.PrimaryKey).Prefix), table.Home);

    public delegate IAsyncEnumerable<KeyValuePair<byte[], byte[]>> Scanner(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken);

    /// <summary>Computes statistics from random blocks of a large table, and otherwise from all rows.</summary>
    /// <param name="random">The source of the sample.</param>
    /// <param name="cluster">Draws the blocks. Null if the scan sees rows that are in no block, so that all must be read.</param>
    public async Task<TableStatistics> AnalyzeAsync(Random random, ClusterMonitor? cluster)
    {
        double quickRows = (await SampleAsync().ConfigureAwait(false)).Rows;
        TableStatistics? found = quickRows > FilledCellsMin && cluster is not null
            && await cluster.SampleAsync(_rows, random, cancellationToken).ConfigureAwait(false) is { } blocks
            ? await TryReadBlocksAsync(blocks).ConfigureAwait(false) : null;
        return (found ?? await ReadAllAsync(random).ConfigureAwait(false)) with { SampledRows = quickRows };
    }

    private async Task<TableStatistics?> TryReadBlocksAsync(BlockSample blocks)
    {
        List<KeyValuePair<byte[], byte[]>> sample = [];
        List<int> cellOfRow = [];
        (long bytes, int readCount, int filledCount) = (0, 0, 0);
        ScanOptions options = new() { BypassesCache = true, Limit = int.MaxValue };
        for (; readCount < blocks.Cells.Count && sample.Count < BlockRowsMax && bytes < SampleBytesMax; readCount++)
        {
            int before = sample.Count;
            await foreach (KeyValuePair<byte[], byte[]> entry in
                scan(blocks.Cells[readCount], options, cancellationToken).ConfigureAwait(false))
            {
                sample.Add(entry);
                cellOfRow.Add(readCount);
                if ((bytes += SizeOf(entry)) > 2 * SampleBytesMax || sample.Count > 2 * BlockRowsMax)
                    return null;
            }

            filledCount += sample.Count > before ? 1 : 0;
        }

        if (filledCount < FilledCellsMin)
            return null;
        double scale = (double)blocks.CellCount / readCount;
        return Describe(sample, Math.Round(sample.Count * scale), isUniform: true, withExpressions: true, cellOfRow) with
        {
            Bytes = (long)(bytes * scale),
        };
    }

    /// <summary>Counts all rows, and computes column statistics from a reservoir sample (Vitter's algorithm R).</summary>
    private async Task<TableStatistics> ReadAllAsync(Random random)
    {
        List<KeyValuePair<byte[], byte[]>> sample = [];
        (long count, long bytes, long sampleBytes, int capacity) = (0, 0, 0, SampleRowsMax);
        // As for a change of many rows, the scan does not fill the block cache.
        ScanOptions options = new() { IsForChange = true };
        await foreach (KeyValuePair<byte[], byte[]> entry in scan(_rows, options, cancellationToken).ConfigureAwait(false))
        {
            count++;
            bytes += SizeOf(entry);
            if (sample.Count == capacity && random.NextDouble() * count >= capacity)
                continue;
            if (sample.Count == capacity)
                Evict();
            sample.Add(entry);
            sampleBytes += SizeOf(entry);
            for (; sampleBytes > SampleBytesMax && sample.Count > 1; capacity = sample.Count)
                Evict();
        }

        return Describe(sample, count, isUniform: true, withExpressions: true) with { Bytes = bytes };

        void Evict()
        {
            int place = (int)(random.NextDouble() * sample.Count);
            sampleBytes -= SizeOf(sample[place]);
            sample[place] = sample[^1];
            sample.RemoveAt(sample.Count - 1);
        }
    }

    /// <summary>
    /// Takes a quick sample: reads the first rows and the last row, and estimates the row count by assuming evenly dense keys.
    /// </summary>
    /// <remarks>Most samples only show that the table has about as many rows as before, so their columns are described on demand.</remarks>
    public async Task<(double Rows, Func<TableStatistics> Describe)> SampleAsync()
    {
        List<KeyValuePair<byte[], byte[]>> first = await ReadAsync(new ScanOptions { Limit = QuickRowsMax }).ConfigureAwait(false);
        if ((first.Count < QuickRowsMax && first.Sum(SizeOf) < QuickBytesMax)
            || await ReadAsync(new ScanOptions { Limit = 1, Reverse = true }).ConfigureAwait(false) is not [var last, ..])
            return (first.Count, () => Describe(first, first.Count, isUniform: true));
        double growth = Math.Clamp(EstimateGrowth(Decode(first[0]), Decode(first[^1]), Decode(last)), 1, GrowthMax);
        double rows = Math.Round(first.Count * growth);
        return (rows, () => Describe(first, rows, isUniform: false));
    }

    /// <summary>Samples the tokens of each inverted index, in the first rows and in the last.</summary>
    /// <param name="onError">Is told of an index whose expression this node cannot compute. That index gets no samples.</param>
    public async Task<Dictionary<int, TokenSample[]>> SampleTokensAsync(Action<TableIndex, SqlException> onError)
    {
        List<SqlValue[]>[] ends =
            [await ReadEndAsync(isLast: false).ConfigureAwait(false), await ReadEndAsync(isLast: true).ConfigureAwait(false)];
        using Interrupts.Scope interrupts = Interrupts.Watch(cancellationToken);
        return table.Indexes.Select(table.Storage.LayoutOf).Where(static layout => layout.Inverted is not null)
            .ToDictionary(static layout => layout.Index.Id, Sample);

        async Task<List<SqlValue[]>> ReadEndAsync(bool isLast) => await LoadIndexedAsync(
            (await ReadAsync(new ScanOptions { Limit = TokenSample.RowsMax, Reverse = isLast }, TokenBytesMax).ConfigureAwait(false))
                .ConvertAll(Decode)).ConfigureAwait(false);

        TokenSample[] Sample(IndexLayout layout)
        {
            try
            {
                return layout.DependsOnSession ? []
                    : Array.ConvertAll(ends, rows => new TokenSample(layout.Inverted!, rows.FindAll(row => !layout.DependsOnUnread(row))));
            }
            catch (SqlException error)
            {
                onError(layout.Index, error);
                return [];
            }
        }
    }

    /// <summary>Reads as many indexed large values as fit into a sample. One that has changed since its row was read stays unread.
    /// </summary>
    private async Task<List<SqlValue[]>> LoadIndexedAsync(List<SqlValue[]> rows)
    {
        int room = TokenBytesMax;
        foreach (SqlValue[] row in rows)
        {
            for (int i = 0; i < row.Length; i++)
            {
                if (row[i].Reference is not UnreadValue unread || unread.Pointer.Length > room || !table.Storage.LargeValues.IsIndexed(i))
                    continue;
                room -= unread.Pointer.Length;
                List<byte> bytes = new(unread.Pointer.Length);
                for (int number = 0; number < unread.Pointer.ChunkCount; number++)
                {
                    byte[] key = unread.Pointer.ChunkKeyOf(unread.RowKey, number);
                    PlacedRange chunk = new(NamespaceKey.Prefix(KeyNamespace.Tables, NamespaceKey.BytesOf(key)), table.Home);
                    await foreach ((_, byte[] part) in scan(chunk, new ScanOptions { Limit = 1 }, cancellationToken).ConfigureAwait(false))
                        bytes.AddRange(part);
                }

                byte[] stored = [.. bytes];
                if (LargeValue.Of(unread.Pointer.ColumnId, stored) == unread.Pointer)
                    row[i] = StoredValue.Read(stored, unread.Type);
            }
        }

        return rows;
    }

    private async Task<List<KeyValuePair<byte[], byte[]>>> ReadAsync(ScanOptions options, int bytesMax = QuickBytesMax)
    {
        List<KeyValuePair<byte[], byte[]>> entries = [];
        long bytes = 0;
        await foreach (KeyValuePair<byte[], byte[]> entry in scan(_rows, options, cancellationToken).ConfigureAwait(false))
        {
            entries.Add(entry);
            bytes += SizeOf(entry);
            if (entries.Count == options.Limit || bytes >= bytesMax)
                break;
        }

        return entries;
    }

    /// <summary>
    /// Estimates how many times the key range from <paramref name="low"/> to <paramref name="reached"/> fits into the whole table.
    /// </summary>
    private double EstimateGrowth(SqlValue[] low, SqlValue[] reached, SqlValue[] high)
    {
        // The factor for keys that are not evenly dense, such as names or the hidden keys of several transactions.
        const double Guess = 32;
        double growth = 1;
        foreach (int ordinal in table.Storage.LayoutOf(table.PrimaryKey).Ordinals)
        {
            Column column = table.Columns[ordinal];
            if (column.Type.Format.Compare(low[ordinal], high[ordinal]) == 0)
                continue;
            if (Distance(column.Type, low[ordinal], high[ordinal]) is not { } whole)
                return growth * Guess;
            double covered = Distance(column.Type, low[ordinal], reached[ordinal]) ?? 0;
            if (covered > 0)
                return growth * (whole / covered > GrowthMax ? Guess : whole / covered);

            // The sample ends within this column's first value, so the next column tells how much of that value it covers.
            growth *= whole < GrowthMax ? whole + 1 : Guess;
        }

        return growth;
    }

    private static double? Distance(SqlType type, SqlValue from, SqlValue to) => from.Reference is Guid uuid
        ? (double)BigInteger.Abs(NumberOf(to.Uuid) - NumberOf(uuid))
        : type.Format is IntegerFormat or DateFormat or MicrosecondsFormat ? Math.Abs((double)((Int128)to.Integer - from.Integer)) : null;

    private static BigInteger NumberOf(Guid uuid) => new(uuid.ToByteArray(bigEndian: true), isUnsigned: true, isBigEndian: true);

    private static long SizeOf(KeyValuePair<byte[], byte[]> entry) => entry.Key.Length + entry.Value.Length;

    private SqlValue[] Decode(KeyValuePair<byte[], byte[]> entry)
    {
        cancellationToken.ThrowIfCancellationRequested();
        return table.Storage.Read(entry.Key, entry.Value);
    }

    private TableStatistics Describe(
        List<KeyValuePair<byte[], byte[]>> sample, double count, bool isUniform, bool withExpressions = false, List<int>? cellOfRow = null)
    {
        // Decoded rows take several times the sample's memory, so only one column is decoded at a time.
        List<SqlValue[]> decoded = [.. sample.Select((_, i) => RowOf(SqlValue.Null, i))];
        List<SqlValue[]>? rows = null;
        Dictionary<int, ColumnStatistics> columns = [];
        foreach ((int ordinal, Column column) in table.Columns.Index())
        {
            if (column.IsHidden || column.IsVirtual || sample.Count == 0)
                continue;
            cancellationToken.ThrowIfCancellationRequested();
            int[] places = new int[table.Columns.Count];
            Array.Fill(places, -1);
            places[ordinal] = 0;
            RowDecoder decoder = table.Storage.CreateDecoder(places) with { KeepsPointers = true };
            decoded.ForEach(static row => row[0] = SqlValue.Null);
            for (int i = 0; i < decoded.Count; i++)
                decoder.Read(sample[i].Key, sample[i].Value, decoded[i]);
            columns[column.Id] = isUniform
                ? ColumnStatistics.Compute(column.Type, decoded, count, cancellationToken)
                : ColumnStatistics.Extrapolate(column.Type, decoded, count);
        }

        foreach ((int id, IndexLayout layout, int position) in withExpressions ? TableStatistics.ExpressionsOf(table) : [])
        {
            rows ??= sample.ConvertAll(Decode);
            if (TryEvaluate(layout, position, rows, RowOf) is [_, ..] values)
                columns[id] = ColumnStatistics.Compute(layout.Columns[position].Type, values, count, cancellationToken);
        }

        return new TableStatistics(count, columns);

        SqlValue[] RowOf(SqlValue value, int index) => cellOfRow is null ? [value] : [value, SqlValue.From((long)cellOfRow[index])];
    }

    /// <returns>The values of a key expression, or null if it fails or they take too much memory.</returns>
    private List<SqlValue[]>? TryEvaluate(IndexLayout layout, int position, List<SqlValue[]> rows, Func<SqlValue, int, SqlValue[]> rowOf)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(cancellationToken);
        List<SqlValue[]> values = new(rows.Count);
        try
        {
            long bytes = 0;
            foreach ((int index, SqlValue[] row) in rows.Index().Where(each => !layout.DependsOnUnread(each.Item)))
            {
                cancellationToken.ThrowIfCancellationRequested();
                if (bytes > 2 * SampleBytesMax)
                    return null;
                values.Add(rowOf(layout.ValueOf(position, row), index));
                bytes += values[^1][0].HeapBytes;
            }

            return values;
        }
        catch (SqlException)
        {
            cancellationToken.ThrowIfCancellationRequested();
            return null;
        }
    }
}
