using System.Net;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Surface;

/// <summary>A string is converted to bytes without loss, or is rejected.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TextTests
{
    private static readonly string s_cut = "user/" + "\U0001F600"[..1];

    [Test]
    public async Task Text_with_a_lone_surrogate_is_rejected_by_every_call_with_its_position()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
        WriteBatch batch = new();
        Func<Task>[] calls =
        [
            async () => await node.PutAsync(s_cut, "v"),
            async () => await node.PutAsync("k", s_cut),
            async () => await node.PutAsync(s_cut, new byte[1]),
            async () => await node.GetAsync(s_cut),
            async () => await node.GetStringAsync(s_cut),
            async () => await node.DeleteAsync(s_cut),
            async () => await node.CompareAndSetAsync(s_cut, null, "v"),
            async () => await node.CompareAndSetAsync("k", s_cut, "v"),
            async () => await node.CompareAndSetAsync("k", null, s_cut),
            async () => await node.ScanStringsAsync(s_cut).GetAsyncEnumerator().MoveNextAsync(),
            async () => await transaction.GetForUpdateAsync(s_cut),
            () => Task.FromResult(batch.Put(s_cut, "v")),
            () => Task.FromResult(batch.Put("k", s_cut)),
            () => Task.FromResult(batch.Delete(s_cut)),
        ];
        foreach (Func<Task> call in calls)
            Assert.That((await Assert.ThrowsAsync<ArgumentException>(call))!.Message, Does.Contain("U+D83D").And.Contain("index 5"));
        Assert.That(batch.Count, Is.Zero);
        Assert.That(await ScanAsync(node, KeyRange.All), Is.Empty);
    }

    [Test]
    public async Task A_supplementary_plane_character_is_ordinary_text()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.PutAsync("user/\U0001F600", "\U0001F9E1");
        Assert.That(await node.GetStringAsync("user/\U0001F600"), Is.EqualTo("\U0001F9E1"));
    }

    [Test]
    public void A_name_with_a_lone_surrogate_is_rejected_before_anything_is_opened()
    {
        ShardForgeConfig[] configs =
        [
            new() { NodeId = s_cut },
            new() { ClusterName = s_cut },
            new() { ListenEndPoint = new(IPAddress.Loopback, 0), Members = new Dictionary<string, EndPoint> { [s_cut] = new DnsEndPoint(
                "a", 1) } },
        ];
        foreach (ShardForgeConfig config in configs)
            Assert.That(Assert.Throws<ConfigurationException>(() => ShardForgeCluster.Open(config))!.Message, Does.Contain("index 5"));
    }
}
