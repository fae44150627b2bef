// snippet: customer-tests
using NUnit.Framework;
using ShardForge.Testing;
// end

namespace ShardForge.Samples;

// snippet: customer-tests
public class CustomerBookTests
{
    [Test]
    public async Task The_index_follows_a_customer_who_moves_also_while_a_node_is_lost()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await new CustomerBook(cluster[0]).SaveAsync(new Customer(42, "Ada", "London"));

        await cluster.KillAsync(0);
        CustomerBook customers = new(cluster[1]);                        // any node can serve any key
        await customers.SaveAsync(new Customer(42, "Ada", "Turin"));

        await cluster.RestartAsync(0);
        Assert.That(await new CustomerBook(cluster[0]).InCityAsync("London"), Is.Empty);
        Assert.That(await new CustomerBook(cluster[0]).InCityAsync("Turin"), Is.EqualTo(new[] { 42 }));
    }
}
// end
