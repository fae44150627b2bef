using System.Buffers.Binary;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;

namespace ShardForge.Tests.Simulation;

/// <summary>A scan for the <see cref="ReadModel"/>: what was asked for, and the entries so far.</summary>
internal sealed class ScanRecord(KeyRange range, Func<KeyModel, bool> isWanted)
{
    public KeyRange Range { get; } = StoreModel.Copy(range);

    /// <summary>Whether a key of the range lies in the slots that are read.</summary>
    public Func<KeyModel, bool> IsWanted => isWanted;

    public Timestamp At { get; set; }

    public bool Reverse { get; init; }

    /// <summary>See <see cref="ScanRequest.After"/>.</summary>
    public Timestamp? After { get; init; }

    public List<Entry> Entries { get; init; } = [];

    /// <summary>Whether the scan has reported the end of its range.</summary>
    public bool IsComplete { get; set; }

    public static Entry EntryOf(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        new(Invariants.Store[key], HasValue: true, KeyModel.HashOf(value));

    public void Add(KeyValuePair<byte[], byte[]> entry, ScanContent content, Timestamp expiry)
    {
        if (content == ScanContent.Versions)
        {
            StoredVersion version = StoredVersion.Decode(entry.Value, out ReadOnlyMemory<byte> value);
            Entries.Add(new(Invariants.Store[entry.Key], HasValue: true, version.IsDeleted ? null : KeyModel.HashOf(value.Span),
                version.Commit, version.Expiry));
            return;
        }

        Entries.Add(EntryOf(entry.Key, entry.Value) with
        {
            HasValue = content != ScanContent.None,
            Expiry = content == ScanContent.ValuesAndExpiries ? expiry : null,
        });
    }

    public void AddPage(ShardResponse page, ScanContent content)
    {
        for (int i = 0; i < page.Entries.Count; i++)
        {
            Add(page.Entries[i], content, content != ScanContent.ValuesAndExpiries ? default
                : new(BinaryPrimitives.ReadUInt64LittleEndian(page.Value.AsSpan(i * sizeof(ulong)))));
        }
    }

    /// <summary>What a scan has told of a key. Of one that was only counted, it has told nothing.</summary>
    internal readonly record struct Entry(KeyModel? Key, bool HasValue, ulong? Value, Timestamp? Commit = null, Timestamp? Expiry = null);
}
