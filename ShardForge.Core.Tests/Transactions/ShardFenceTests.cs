using ShardForge.Transactions;

namespace ShardForge.Tests.Transactions;

/// <summary>Each shard of a commit checks its own copy of a fence.</summary>
public sealed class ShardFenceTests
{
    private const ushort Lower = 0, Upper = 32_768;

    [Test]
    public async Task R47_A_commit_fails_where_a_shard_that_it_writes_has_a_newer_fence(
        [Values] bool writesBoth, [Values] bool hasOtherReads, [Values] bool isChanged)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        StoreClient client = node.Sql.Engine.Client;
        ClientTransaction writer = await client.BeginTransactionAsync(options: null, CancellationToken.None);
        writer.PutOwned(Key("row"u8, Lower), [1]);
        if (writesBoth)
            writer.PutOwned(Key("row"u8, Upper), [1]);
        if (hasOtherReads)
            writer.KeepUnchanged(Key("other"u8, Upper));
        writer.Conditions = new() { Fence = static slots => [Key("fence"u8, slots.First)] };
        if (isChanged)
        {
            // A one-round commit must detect the newer fence in any of its shards, not only in the first.
            ClientTransaction change = await client.BeginTransactionAsync(options: null, CancellationToken.None);
            change.PutOwned(Key("fence"u8, writesBoth && !hasOtherReads ? Upper : Lower), [2]);
            await change.CommitAsync(CancellationToken.None);
        }

        await Assert.ThatAsync(() => writer.CommitAsync(CancellationToken.None).AsTask(),
            isChanged ? Throws.TypeOf<TransactionConflictException>() : Throws.Nothing);
        (byte[]? row, _) = await client.Context.Reads.AskAsync(Key("row"u8, Lower), readAt: null, CancellationToken.None);
        Assert.That(row, isChanged ? Is.Null : Is.Not.Null);
    }

    private static byte[] Key(ReadOnlySpan<byte> name, ushort slot) => NamespaceKey.Create(KeyNamespace.Tables, name, new Slot(slot));
}
