using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Upkeep;

namespace ShardForge.Replication.Reads;

/// <summary>
/// Reads a range of one shard in place, for a caller on this node. The reader keeps the engine open and must not be held across an await.
/// </summary>
/// <param name="engine">The engine, already entered. Disposing the reader exits it.</param>
/// <param name="cursor">The cursor, which the reader disposes.</param>
/// <param name="shape">Hides the keys that a split has moved away.</param>
/// <param name="surveyor">Is told about long runs of deleted keys.</param>
internal sealed class RangeReader(EngineHandle engine, MvccCursor cursor, ShardShape shape, VacancySurveyor surveyor) : IDisposable
{
    /// <summary>The current key. Like the value, it is valid until the next move.</summary>
    public ReadOnlySpan<byte> Key => cursor.Key;

    public ReadOnlySpan<byte> Value => cursor.Value;

    public bool MoveNext() => shape.MoveToOwn(cursor);

    /// <summary>Moves a forward reader to the first entry at or after a key of its range.</summary>
    public bool Seek(ReadOnlySpan<byte> key)
    {
        cursor.Seek(key);
        return MoveNext();
    }

    public void Dispose()
    {
        if (cursor.UnknownVacancy is { } place)
            surveyor.Add(place);
        cursor.Dispose();
        engine.Exit();
    }
}
