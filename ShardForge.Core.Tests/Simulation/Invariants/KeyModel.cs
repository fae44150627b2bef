using ShardForge.Common;

namespace ShardForge.Tests.Simulation;

/// <summary>One key of the <see cref="StoreModel"/>.</summary>
internal sealed class KeyModel(byte[] bytes)
{
    public byte[] Bytes => bytes;

    /// <summary>All versions that the key has ever had, oldest first.</summary>
    public List<Version> Versions { get; } = [];

    /// <summary>The highest timestamp at which any replica has answered a read of the key.</summary>
    public Timestamp HighestRead { get; private set; }

    /// <summary>The transaction whose prewrite lock the key has, or null.</summary>
    public TransactionModel? Holder { get; set; }

    /// <summary>The newest version's key in the storage engine.</summary>
    public byte[] EngineKey { get; set; } = [];

    /// <summary>The timestamp up to which versions were erased with their range, as those of a dropped table are.</summary>
    public Timestamp ErasedUpTo { get; set; }

    public static ulong HashOf(ReadOnlySpan<byte> value) => System.IO.Hashing.XxHash3.HashToUInt64(value);

    public static ulong? HashOrNull(byte[]? value) => value is null ? null : HashOf(value);

    public Version VersionAt(Timestamp at) => PlaceAt(at) is >= 0 and int place ? Versions[place] : default;

    /// <summary>Whether a read at some timestamp of an interval may find the value with a hash, or none.</summary>
    public bool MayHaveHad(ulong? value, Timestamp from, Timestamp upTo)
    {
        for (int i = PlaceAt(from), last = PlaceAt(upTo); i <= last; i++)
        {
            Version version = i < 0 ? default : Versions[i];
            if (value is null ? version.IsAbsentAt(upTo) || version.Commit <= ErasedUpTo
                : version.Value == value && !version.IsAbsentAt(from))
            {
                return true;
            }
        }

        return false;
    }

    public void NoteRead(Timestamp at) => HighestRead = Timestamp.Later(HighestRead, at);

    public bool HasVersionOf(OperationId id) => Versions.FindLastIndex(version => version.Writer == id) >= 0;

    public void Add(Version added)
    {
        if (!added.Writer.IsNone && Versions.Exists(version => version.Writer == added.Writer && version.Commit != added.Commit))
            Invariants.Fail($"applies a second version of {this} by {added.Writer}, at {added.Commit} (R22)");
        Versions.Insert(Versions.FindLastIndex(version => version.Commit <= added.Commit) + 1, added);
    }

    /// <summary>Checks that no other transaction has written the key between a transaction's start and its commit (R12, R16).</summary>
    public void CheckUnchanged(OperationId id, Timestamp start, Timestamp commit)
    {
        if (Versions.FindLast(version => version.Commit <= commit && version.Writer != id).Commit is var other && other > start)
            Invariants.Fail($"lets {id}, which has read {this} at {start}, go on at {commit}, although the key has a version at {other}");
    }

    public override string ToString() => ByteOrder.Show(bytes);

    private int PlaceAt(Timestamp at)
    {
        int place = Versions.Count - 1;
        while (place >= 0 && Versions[place].Commit > at)
            place--;
        return place;
    }

    /// <summary>A version, with the hash of its value, or null for a tombstone.</summary>
    internal readonly record struct Version(Timestamp Commit, OperationId Writer, ulong? Value, Timestamp Expiry)
    {
        /// <summary>When the first replica began to apply it.</summary>
        public TimeSpan AppliedAt { get; } = Scheduler.Now;

        /// <summary>Whether the version may be collected although it is the newest.</summary>
        public bool MayBeCollected => Value is null || (!Expiry.IsZero && Expiry <= TimestampInvariants.Issued.Next.Spaced);

        public bool IsAbsentAt(Timestamp at) => Value is null || (!Expiry.IsZero && Expiry <= at);
    }
}
