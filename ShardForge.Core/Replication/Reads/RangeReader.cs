using ShardForge.Mvcc;
using ShardForge.Replication.Upkeep;

namespace ShardForge.Replication.Reads;

/// <summary>A range of one shard, read in place by a caller on this node. It keeps the engine open, so it never lives across an
/// await.</summary>
/// <param name="engine">Entered; left with the reader.</param>
/// <param name="cursor">Taken over.</param>
/// <param name="shape">Hides what a split has left behind.</param>
/// <param name="surveyor">Hears of long runs of deleted keys.</param>
internal sealed class RangeReader(EngineHandle engine, MvccCursor cursor, ShardShape shape, VacancySurveyor surveyor) : IDisposable
{
    /// <summary>Lives until the next move, as the value does.</summary>
    public ReadOnlySpan<byte> Key => cursor.Key;

    public ReadOnlySpan<byte> Value => cursor.Value;

    public bool MoveNext() => shape.MoveToOwn(cursor);

    public void Dispose()
    {
        if (cursor.UnknownVacancy is { } place)
            surveyor.Add(place);
        cursor.Dispose();
        engine.Exit();
    }
}
