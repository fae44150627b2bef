using System.Buffers.Binary;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Vectors;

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

    public async ValueTask<VectorTotals> ReadTotalsAsync() =>
        VectorTotals.Read((await _getMany([_layout.TotalsKey], _cancellation).ConfigureAwait(false))[0]);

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
            SqlValue[]?[] decoded = [.. keys.Zip(rows, (key, row) => row is null ? null : _layout.Table.Storage.Read(key, row))];
            await _rows.LoadShortAsync(decoded.OfType<SqlValue[]>(), _layout.DependsOn).ConfigureAwait(false);
            foreach (SqlValue[]? row in decoded)
                points.Add(row is null ? null : PointOf(await _rows.LoadAsync(row, _layout.DependsOn).ConfigureAwait(false)));
        }

        return [.. points];
    }

    public async ValueTask<float[]?> ReadPointAsync(byte[] key, byte[] value) =>
        PointOf(await _rows.ReadAsync(_layout.Table, key, value, _layout.DependsOn).ConfigureAwait(false));

    private float[]? PointOf(SqlValue[] row)
    {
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

    public void WriteTotals(VectorTotals totals) => Writes.Add(new StoredEntry(_layout.TotalsKey, totals.Encode()));
}
