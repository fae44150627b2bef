using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types.Embeddings;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>Compares a vector index with its rows at one snapshot. Rows that have a note may be in any state. Used once.</summary>
/// <param name="layout">The index.</param>
/// <param name="snapshot">The snapshot.</param>
/// <param name="report">Gets the description of each problem, and the key of its row or list.</param>
/// <param name="cancellationToken">Cancels the check.</param>
internal sealed class VectorCheck(
    VectorLayout layout, RowSnapshot snapshot, Action<string, byte[]> report, CancellationToken cancellationToken)
{
    private const int NotesMax = 100_000, RowsAtOnce = 64;

    private readonly VectorStore _store = new(layout, snapshot, cancellationToken);
    private readonly HashSet<byte[]> _noted = new(ByteOrder.Instance);
    private long _entryCount, _unmatchedCount;

    /// <returns>The number of entries, or null if there are too many notes to remember.</returns>
    public async Task<long?> RunAsync()
    {
        await foreach ((byte[] key, _) in snapshot.ScanAsync(layout.Notes, cancellationToken).ConfigureAwait(false))
        {
            if (_noted.Add(layout.MemberOfNote(key)) && _noted.Count > NotesMax)
                return null;
        }

        foreach (long id in (await _store.ReadTotalsAsync().ConfigureAwait(false)).Roots)
        {
            if (await TryReadAsync(id).ConfigureAwait(false) is { } root)
                await CheckListAsync(root).ConfigureAwait(false);
            else
                report("list is missing or does not match its parent", layout.ListKeyOf(id, isTail: false));
        }

        await foreach (KeyValuePair<byte[], byte[]>[] rows in snapshot.ScanAsync(RowSnapshot.RowsOf(layout.Table), cancellationToken)
            .Where(row => !_noted.Contains(layout.MemberOfRow(row.Key))).Chunk(RowsAtOnce).ConfigureAwait(false))
        {
            long?[] places = await _store.ReadPlacesAsync(Array.ConvertAll(rows, row => layout.MemberOfRow(row.Key))).ConfigureAwait(false);
            foreach (((byte[] key, byte[] value), long? place) in rows.Zip(places))
            {
                if (place is not null)
                    _unmatchedCount++;
                else if (await _store.ReadPointAsync(key, value).ConfigureAwait(false) is not null)
                    report("row has no index entry", key);
            }

            await Task.Yield();
        }

        if (_unmatchedCount > 0)
            report("rows are missing from their lists", layout.TotalsKey);
        return _entryCount + _noted.Count;
    }

    private async Task CheckListAsync(VectorList list)
    {
        await Task.Yield();
        byte[][] members = [.. list.ListMembers()];
        await CheckRowsAsync(Array.FindAll(members, static each => ListMember.IsRow(each)), list.Id, list.HasPoint).ConfigureAwait(false);
        byte[][] lists = Array.FindAll(members, static each => !ListMember.IsRow(each));
        foreach ((byte[] member, long? place) in lists.Zip(await _store.ReadPlacesAsync(lists).ConfigureAwait(false)))
        {
            long id = ListMember.IdOf(member);
            VectorList? below = await TryReadAsync(id).ConfigureAwait(false);
            if (below is null || place != list.Id || !list.HasPoint(member, below.Centre) || below.Level != Math.Max(list.Level - 1, 0))
            {
                report("list is missing or does not match its parent", layout.ListKeyOf(id, isTail: false));
            }
            else if (list.Level > 0)
            {
                await CheckListAsync(below).ConfigureAwait(false);
            }
            else
            {
                await foreach (byte[][] twins in snapshot.ScanAsync(layout.TwinsOf(id), cancellationToken)
                    .Select(twin => layout.MemberOfTwin(id, twin.Key)).Chunk(RowsAtOnce).ConfigureAwait(false))
                {
                    await CheckRowsAsync(twins, -id, (_, point) => IsAt(point, below.Centre)).ConfigureAwait(false);
                }
            }
        }
    }

    private async Task CheckRowsAsync(byte[][] members, long place, Func<byte[], float[], bool> matches)
    {
        members = Array.FindAll(members, each => !_noted.Contains(each));
        long?[] places = await _store.ReadPlacesAsync(members).ConfigureAwait(false);
        float[]?[] points = await _store.ReadPointsAsync(members).ConfigureAwait(false);
        _entryCount += members.Length;
        for (int i = 0; i < members.Length; i++)
        {
            if (points[i] is not { } point)
                report("index entry has no row", layout.RowKeyOf(members[i]));
            else if (places[i] != place || !matches(members[i], point))
                report("index entry does not match its row", layout.RowKeyOf(members[i]));
            _unmatchedCount -= points[i] is not null && places[i] == place ? 1 : 0;
        }
    }

    private async Task<VectorList?> TryReadAsync(long id)
    {
        try
        {
            return (await _store.ReadListsAsync([id]).ConfigureAwait(false))[0];
        }
        catch (Exception error) when (error is CorruptionException or ArgumentException)
        {
            return null;
        }
    }

    // Another node's CPU may have rounded the point differently.
    private static bool IsAt(float[] point, float[] centre) =>
        VectorMath.SquaredDistance(point, centre) <= VectorCode.RoundingOf(point);
}
