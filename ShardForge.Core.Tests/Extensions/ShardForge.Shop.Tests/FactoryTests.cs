using System.Net.Http.Json;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Mvc.Testing;
using Microsoft.AspNetCore.TestHost;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Samples.Shop;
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
    public async Task Parallel_factories_on_a_template_see_neither_the_rows_nor_the_feeds_nor_the_leaders_of_each_other()
    {
        await using ShardForgeTestTemplate template = new(static async connectionString =>
        {
            await using Store store = new(new DbContextOptionsBuilder<Store>().UseNpgsql(connectionString).Options);
            await store.Database.MigrateAsync();
        });
        await using (WebApplicationFactory<Program> application = new())
        {
            WebApplicationFactory<Program>[] factories = [.. Enumerable.Range(0, 3).Select(_ => application
                .WithWebHostBuilder(host => host.ConfigureTestServices(services => services.AddShardForgeTestDatabase(template))))];
            await Task.WhenAll(factories.Select(static (factory, price) => Task.Run(() => ShopAsync(factory, price))));
        }

        // The application's own thread may be the one that disposes its host.
        await using ShardForgeTestDatabase last = await template.CreateDatabaseAsync();
        await Pod.UntilAsync(async () =>
            await last.Sql.CreateCommand("select count(*) from pg_database where datname ~ '^test_'").ExecuteScalarAsync() is 1L);

        static async Task ShopAsync(WebApplicationFactory<Program> factory, int price)
        {
            using HttpClient client = factory.CreateClient();
            (await client.PutAsync("/products/tea/99", null)).EnsureSuccessStatusCode();
            Assert.That(await client.GetStringAsync("/products/tea"), Is.EqualTo("99"));
            ShardForgeTestDatabase database = factory.Services.GetRequiredService<ShardForgeTestDatabase>();
            await database.Sql.CreateCommand($"""update "Products" set "Price" = {price}""").ExecuteNonQueryAsync();
            await Pod.UntilAsync(async () => await client.GetStringAsync("/products/tea") == $"{price}");

            (await client.PostAsync("/orders/tea", null)).EnsureSuccessStatusCode();
            await Pod.UntilAsync(async () => await client.GetFromJsonAsync<Order[]>("/orders") is [{ Invoice: 1 }]);
            Assert.That(database.Node.GetStatus().LeaderServices.Select(static service => service.Name), Is.EqualTo(["invoicing"]));
        }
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
