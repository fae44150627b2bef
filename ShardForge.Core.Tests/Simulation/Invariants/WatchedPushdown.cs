using ShardForge.Mvcc;
using ShardForge.Replication.Reads;

namespace ShardForge.Tests.Simulation;

/// <summary>Stands between a scan and its pushdown program, and records the entries that the program gets.</summary>
internal sealed class WatchedPushdown(IScanPushdown program) : IScanPushdown
{
    public bool ReadsKeys => program.ReadsKeys;

    public bool OnlyCounts => program.OnlyCounts;

    public bool PassesCacheBy => program.PassesCacheBy;

    public long Owner => program.Owner;

    public IScanResult Begin() => new Page(program.Begin());

    /// <summary>The part of a result that the replica uses. Its caller must get <see cref="Result"/>.</summary>
    internal sealed class Page(IScanResult result) : IScanResult
    {
        public IScanResult Result => result;

        public List<ScanRecord.Entry> Entries { get; } = [];

        public bool IsFull => result.IsFull;

        public bool PassesCacheBy => result.PassesCacheBy;

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            Entries.Add(ScanRecord.EntryOf(key, value));
            result.Add(key, value);
        }

        public void Add(MvccCursor entry, ReadOnlySpan<byte> value)
        {
            result.Add(entry, value);
            Entries.Add(ScanRecord.EntryOf(entry.Key, value));
        }

        public void AddRun(int count)
        {
            Entries.AddRange(new ScanRecord.Entry[count]);
            result.AddRun(count);
        }
    }
}
