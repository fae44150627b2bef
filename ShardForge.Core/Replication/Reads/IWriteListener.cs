namespace ShardForge.Replication.Reads;

/// <summary>Hears of a leader's writes before they get a timestamp, so before any read can see them (R06).</summary>
/// <remarks>A write that it has heard of may never happen, and it may hear of one twice. Threads: called on those of the writers, side by
/// side and under no lock; it is quick and does not throw.</remarks>
internal interface IWriteListener
{
    void Hear(ReadOnlySpan<KeyWrite> writes);
}
