using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Mvc.Testing;
using Microsoft.AspNetCore.TestHost;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Testing;

namespace ShardForge.Tests.Shop;

public sealed class FactoryTests
{
    private const string Setting = "ShardForge:DataDirectory";

    [Test]
    public async Task Each_factory_opens_the_directory_that_its_test_has_chosen()
    {
        DirectoryInfo folder = Directory.CreateTempSubdirectory("shop-");
        await using (WebApplicationFactory<Program> factory = new())
        {
            Action<IWebHostBuilder>[] ways =
            [
                host => host.UseSetting(Setting, Path.Combine(folder.FullName, "a")),
                host => host.ConfigureAppConfiguration(it => it.AddInMemoryCollection([new(Setting, Path.Combine(folder.FullName, "b"))])),
            ];
            foreach (HttpClient client in ways.Select(way => factory.WithWebHostBuilder(way).CreateClient()))
            {
                Assert.That(await client.GetStringAsync("/orders"), Is.EqualTo("[]"));
                (await client.PostAsync("/orders/tea", null)).EnsureSuccessStatusCode();
            }
        }

        Assert.That(folder.GetDirectories().Select(static each => each.Name), Is.EquivalentTo(["a", "b"]));
        folder.Delete(recursive: true);
    }

    [Test]
    public async Task Factories_run_on_a_test_cluster_that_loses_a_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using WebApplicationFactory<Program> factory = new();
        HttpClient[] clients = [.. Enumerable.Range(0, 2).Select(node => factory
            .WithWebHostBuilder(host => host.ConfigureTestServices(services => services.AddSingleton(cluster[node]))).CreateClient())];
        (await clients[0].PostAsync("/orders/tea", null)).EnsureSuccessStatusCode();
        await cluster.KillAsync(0);
        Assert.That(await clients[1].GetStringAsync("/orders"), Does.Contain("tea"), $"seed {cluster.Seed}");
    }
}
