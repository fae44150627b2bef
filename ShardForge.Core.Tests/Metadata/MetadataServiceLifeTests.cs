using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using static ShardForge.Tests.Metadata.MetadataParts;

namespace ShardForge.Tests.Metadata;

/// <summary>Tests how a node's metadata service enters its cluster past refusals, and what it waits for when it closes.</summary>
internal sealed class MetadataServiceLifeTests
{
    [Test]
    public async Task The_replica_is_closed_only_after_its_running_checkpoint([Values] bool withService)
    {
        await using MetadataParts node = new(1, state: null);
        MetadataService service = await MetadataService.StartAsync(node.Options);
        MetadataReplica replica = service.OpenReplica(service.Record.MetadataGroup.Replicas[0].Replica, generation: 1, compacted: default);
        TaskCompletionSource reached = new(TaskCreationOptions.RunContinuationsAsynchronously), released = new();
        node.Disk.BeforeOperation = operation =>
        {
            if (operation.NewPath?.EndsWith(MetadataFile.ImageName, StringComparison.Ordinal) == true && reached.TrySetResult())
                released.Task.Wait(Patience);
        };
        Task save = replica.RewriteAsync();
        await reached.Task.WaitAsync(Patience);

        Task closing = (withService ? service.DisposeAsync() : service.CloseReplicaAsync()).AsTask();
        await AssertPendingAsync(closing);
        released.SetResult();
        await closing.WaitAsync(Patience);

        Assert.That(save.IsCompletedSuccessfully);
        if (!withService)
            await service.DisposeAsync();
    }

    [Test]
    public async Task R162_A_founder_with_another_cluster_name_keeps_a_node_out_only_if_no_other_is_a_member([Values] bool hasMember)
    {
        ClusterState state = States.Formation();
        await using MetadataParts inquiries = new(1, state: null);
        await using MetadataParts node = new(1, state: null, options => options with
        {
            Members = Enumerable.Range(1, 3).ToDictionary(static number => $"n{number}", Address),
            InquiryLink = inquiries,
        });
        inquiries.AtAddress = address => hasMember && address.Equals(Address(3)) ? View(3, FormationStatus.Formed, state) : null;
        node.AtAddress = address => address.Equals(Address(2))
            ? View(2, FormationStatus.Empty) with { ClusterName = "other" }
            : new JoinAnswer(state, FormationRefusal.None, "test");

        await using MetadataService service = await MetadataService.StartAsync(node.Options);

        if (hasMember)
            await service.Formed.WaitAsync(Patience);
        else
            await Assert.ThatAsync(() => service.Formed.WaitAsync(Patience), Throws.TypeOf<ConfigurationException>());
        Assert.That(MetadataFiles.LoadRecord(node.Options)?.ClusterId, Is.EqualTo(hasMember ? state.ClusterId : null));
    }
}
