using System.Buffers.Binary;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Staging;

/// <summary>A transaction's own staged writes, as far as a sequence number (R86).</summary>
internal sealed record StagedUpTo(OperationId Transaction, ulong Sequence);

/// <summary>The layout of the write requests for <see cref="WriteStep.Stage"/> and <see cref="WriteStep.Publish"/>.</summary>
/// <remarks><code>
/// first write    the transaction's anchor in the shard  ─►  its record
/// other writes   Stage: a key    ─►  | keeps its row lock 1 | the key's writes in their sent form, oldest first |
///                Publish: a key  ─►  its last value, or a delete
/// </code>
/// The anchor is never stored. Its latch makes the rounds of one transaction take turns in a shard.
/// </remarks>
internal static class StagingRequests
{
    public static KeyWrite AnchorOf(StagedTransaction record, SlotRange shard) =>
        new(KeyOf("anchor/"u8, record.Id, new Slot(shard.First)), record.Encode());

    /// <summary>Returns the key whose version decides a transaction (R88).</summary>
    public static byte[] OutcomeKeyOf(OperationId transaction, StagedReach? reach) =>
        KeyOf("outcome/"u8, transaction, reach?.Outcome ?? HashOf(transaction));

    public static Slot HashOf(OperationId transaction) => new(unchecked((ushort)((transaction.High + transaction.Low) * 40_503)));

    /// <summary>Returns the value of the outcome key of a committed transaction, which ends with its final reach.</summary>
    public static byte[] CommittedOutcome(StagedReach? reach) => [1, .. reach?.Encode() ?? []];

    /// <summary>Whether the value of an outcome key says that its transaction has committed.</summary>
    public static bool IsCommitted(ReadOnlySpan<byte> outcome, out StagedReach? reach)
    {
        reach = outcome.Length > StagedReach.Bytes ? StagedReach.Read(outcome[1..]) : null;
        return outcome is [1, ..];
    }

    /// <summary>The range of all outcome keys.</summary>
    public static KeyRange OutcomeKeys { get; } = NamespaceKey.Prefix(KeyNamespace.System, "outcome/"u8);

    public static StagedTransaction RecordOf(WriteRequest request) =>
        StagedTransaction.Decode(request.Writes.Read(0).Value);

    /// <summary>Whether the transaction needs a key's row lock even if its staged writes are rolled back.</summary>
    public static bool KeepsLock(PackedWrite staged) => staged.Value is [1, ..];

    /// <summary>Returns the sent form of a key's writes.</summary>
    public static ReadOnlySpan<byte> WritesOf(PackedWrite staged) =>
        staged.Value.Length > 1 && NamespaceKey.NamespaceOf(staged.Key) == KeyNamespace.Tables ? staged.Value[1..]
            : throw new InvalidDataException("A staged key has no writes, or is not a key of a table.");

    /// <summary>Returns the stored form of the last of a key's writes.</summary>
    public static ReadOnlySpan<byte> LastOf(PackedWrite staged, out ulong sequence)
    {
        ReadOnlySpan<byte> rest = WritesOf(staged), last;
        do
        {
            last = StagedWrite.Take(ref rest, out sequence);
        }
        while (!rest.IsEmpty);
        return last;
    }

    private static byte[] KeyOf(ReadOnlySpan<byte> kind, OperationId transaction, Slot slot)
    {
        Span<byte> id = stackalloc byte[OperationId.Bytes];
        BinaryPrimitives.WriteUInt128BigEndian(id, new UInt128(transaction.High, transaction.Low));
        return NamespaceKey.Create(KeyNamespace.System, [.. kind, .. id], slot);
    }
}
