using ShardForge.Replication.Protocol;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests the validation of a committed value that is still in its prewrite lock.</summary>
internal sealed class ExpiredLockValidationTests
{
    [Test]
    public async Task R27_A_validation_fails_if_a_value_that_was_read_through_its_lock_has_expired(
        [Values] bool isResolved, [Values] bool isRange)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        byte[] key = Bytes("k");
        WriteRequest prewrite = Prewrite("v", key) with { Writes = [new(key, Bytes("v")) { LifeMilliseconds = 1 }] };
        Timestamp commit = (await ExpectAsync(shard, prewrite)).Timestamp, start = shard.Oracle.Take();
        await ExpectAsync(shard, Question(TransactionRequestKind.Hint, prewrite.Id, key) with { Timestamp = commit });
        if (isResolved)
            await ExpectAsync(shard, StepOf(prewrite, WriteStep.Resolve, 0, commit));
        Assert.That(await ReadAsync(shard, key, start), Is.EqualTo("v"));
        Assert.That(await ReadAsync(shard, key, await ReplicaContents.PassTimeAsync(shard)), Is.Null);

        WriteRequest write = Put("other", "w") with { Start = start };
        write = isRange ? write with { ReadRanges = [KeyRange.Prefix(key)] } : write with { ReadKeys = [key] };
        await ExpectAsync(shard, write, ShardStatus.Conflict);
    }
}
