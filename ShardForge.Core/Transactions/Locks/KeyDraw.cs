using ShardForge.Replication.RowLocks;

namespace ShardForge.Transactions.Locks;

/// <summary>The part of a lock request that draws sequence numbers and locks the keys made of them, with its outcome (R125).</summary>
/// <remarks>If an answer is lost, its numbers leave a gap, and their keys stay locked until the transaction ends.</remarks>
/// <param name="Request">See <see cref="RowLockRequest.Draws"/>.</param>
/// <param name="Slot">A slot of the shard that has the sequences and the keys.</param>
/// <param name="HasKeys">Whether any of the numbers makes a key.</param>
internal sealed record KeyDraw(byte[] Request, Slot Slot, bool HasKeys)
{
    /// <summary>The encoded numbers, or null if none were drawn.</summary>
    public byte[]? Numbers { get; set; }

    public RowLockItem[] Items { get; set; } = [];

    /// <summary>The claims that the transaction had on the keys before.</summary>
    public (byte[] Key, KeyClaim Claim)[] Before { get; set; } = [];
}
