// snippet: lost-node
using NUnit.Framework;
using ShardForge;
using ShardForge.Testing;
// end

namespace ShardForge.Samples;

// snippet: lost-node
public class LostNodeTests
{
    [Test]
    public async Task A_value_survives_the_loss_of_a_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();   // three nodes, four shards
        await cluster[0].PutAsync("user/42", "Ada");
        int leader = cluster.LeaderOf("user/42");
        await cluster.KillAsync(leader);                                                        // like kill -9
        Assert.That(await cluster[(leader + 1) % 3].GetStringAsync("user/42"), Is.EqualTo("Ada"));
    }
}
// end
