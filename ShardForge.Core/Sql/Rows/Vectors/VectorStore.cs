using System.Buffers.Binary;
using System.Runtime.InteropServices;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>The id for the next list of a vector index, and the number of rows in its lists.</summary>
internal readonly record struct VectorTotals(long NextId, long Rows)
{
    public static VectorTotals Read(byte[]? value) => value is null ? new(VectorList.RootId + 1, 0)
        : new(BinaryPrimitives.ReadInt64LittleEndian(value), BinaryPrimitives.ReadInt64LittleEndian(value.AsSpan(sizeof(long))));
}

/// <summary>Reads the keys of a vector index and its rows' vectors at one snapshot, and collects changes to those keys.</summary>
internal sealed class VectorStore
{
    private const int RowsAtOnce = 64;

    private readonly VectorLayout _layout;
    private readonly Func<IReadOnlyList<ReadOnlyMemory<byte>>, CancellationToken, ValueTask<byte[]?[]>> _getMany;
    private readonly LargeValueReader _rows;
    private readonly CancellationToken _cancellation;

    public VectorStore(VectorLayout layout, RowSnapshot snapshot, CancellationToken cancellationToken) =>
        (_layout, _getMany, _rows, _cancellation) = (layout, snapshot.GetManyAsync, new(snapshot, cancellationToken), cancellationToken);

    public VectorStore(VectorLayout layout, IRowStore store, CancellationToken cancellationToken) =>
        (_layout, _getMany, _rows, _cancellation) = (layout, store.GetManyAsync, new(store, cancellationToken), cancellationToken);

    /// <summary>The writes so far, in their order. Reads do not see them.</summary>
    public List<StoredEntry> Writes => field ??= [];

    public static CorruptionException Corrupt() => new("a vector index", 0, "one of its lists is missing. Rebuild it with REINDEX.");

    /// <returns>The root, which is null until the first row has entered a list.</returns>
    public async ValueTask<(VectorList? Root, VectorTotals Totals)> ReadRootAsync()
    {
        byte[]?[] values = await _getMany(
            [_layout.ListKeyOf(VectorList.RootId, isTail: false), _layout.ListKeyOf(VectorList.RootId, isTail: true), _layout.TotalsKey],
            _cancellation).ConfigureAwait(false);
        return (values[0] is { } body ? new VectorList(VectorList.RootId, body, values[1]) : null, VectorTotals.Read(values[2]));
    }

    /// <exception cref="CorruptionException">A list does not exist.</exception>
    public async ValueTask<VectorList[]> ReadListsAsync(IReadOnlyList<long> ids)
    {
        ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[2 * ids.Count];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = _layout.ListKeyOf(ids[i / 2], isTail: i % 2 == 1);
        byte[]?[] values = await _getMany(keys, _cancellation).ConfigureAwait(false);
        return [.. ids.Select((id, i) => new VectorList(id, values[2 * i] ?? throw Corrupt(), values[(2 * i) + 1]))];
    }

    public async ValueTask<long?[]> ReadPlacesAsync(byte[][] members) => Array.ConvertAll(
        await _getMany([.. members.Select(each => _layout.PlaceKeyOf(each))], _cancellation).ConfigureAwait(false),
        static value => value is null ? (long?)null : BinaryPrimitives.ReadInt64LittleEndian(value));

    /// <summary>Returns the point of each row, or null if the row is gone or does not belong into the index.</summary>
    public async ValueTask<float[]?[]> ReadPointsAsync(byte[][] members)
    {
        List<float[]?> points = new(members.Length);
        foreach (byte[][] keys in members.Select(each => _layout.RowKeyOf(each)).Chunk(RowsAtOnce))
        {
            byte[]?[] rows =
                await _getMany(Array.ConvertAll(keys, static key => (ReadOnlyMemory<byte>)key), _cancellation).ConfigureAwait(false);
            for (int i = 0; i < keys.Length; i++)
                points.Add(rows[i] is { } row ? await ReadPointAsync(keys[i], row).ConfigureAwait(false) : null);
        }

        return [.. points];
    }

    public async ValueTask<float[]?> ReadPointAsync(byte[] key, byte[] value)
    {
        SqlValue[] row = await _rows.ReadAsync(_layout.Table, key, value, _layout.DependsOn).ConfigureAwait(false);
        try
        {
            using Interrupts.Scope interrupts = Interrupts.Watch(_cancellation);
            return _layout.PointOf(_layout.VectorOf(row));
        }
        catch (SqlException)
        {
            // The writer has computed the expression, so a function has changed since. One such row must not stop all upkeep.
            _cancellation.ThrowIfCancellationRequested();
            return null;
        }
    }

    /// <summary>Writes a list, or deletes it if it is null.</summary>
    public void WriteList(long id, VectorList? list)
    {
        (byte[]? body, byte[]? tail) = list?.Encode() ?? default;
        if (tail is null)
            Writes.Add(new StoredEntry(_layout.ListKeyOf(id, isTail: false), body));
        Writes.Add(new StoredEntry(_layout.ListKeyOf(id, isTail: true), tail));
    }

    public void WritePlace(byte[] member, long? place) =>
        Writes.Add(new StoredEntry(_layout.PlaceKeyOf(member), place is { } id ? BitConverter.GetBytes(id) : null));

    public void WriteTwin(long id, byte[] member, bool exists) =>
        Writes.Add(new StoredEntry(_layout.TwinKeyOf(id, member), exists ? [] : null));

    public void WriteTotals(VectorTotals totals) =>
        Writes.Add(new StoredEntry(_layout.TotalsKey, MemoryMarshal.AsBytes<long>([totals.NextId, totals.Rows]).ToArray()));
}
