using Microsoft.EntityFrameworkCore;
using NUnit.Framework;
using ShardForge.Samples;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Types;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Docs;

/// <summary>The tables that Entity Framework Core creates for the examples of scaling are placed as the page says.</summary>
[TestFixture]
[Category("Slow")]
public sealed class ScalingExampleTests
{
    [Test]
    public async Task An_unchanged_model_keeps_orders_and_lines_in_the_shard_of_their_customer()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using UnchangedModel.Shop shop = new($"{cluster[0].ConnectionString};Database=shop");
        await shop.Database.EnsureCreatedAsync();
        shop.Customers.AddRange(Enumerable.Range(0, 20).Select(static _ => new UnchangedModel.Customer()));
        await shop.SaveChangesAsync();
        await UnchangedModel.SpreadAsync(shop);

        HashSet<ShardId> used = [];
        for (int customer = 1; customer <= 20; customer++)
        {
            UnchangedModel.Order order = await UnchangedModel.OrderAsync(shop, customer);
            Assert.That(order.Lines.Select(static line => line.Id).Append(order.Id).Select(ShardOf), Is.All.EqualTo(ShardOf(customer)));
            used.Add(ShardOf(customer));
        }

        Assert.That(used, Has.Count.GreaterThan(1));
        Assert.That(await shop.Orders.Where(static order => order.Customer.Id == 7).SelectMany(static order => order.Lines).CountAsync(),
            Is.EqualTo(2));

        ShardId ShardOf(long id) =>
            cluster[0].Node.Router.Maps.Current!.Find(DatabaseLeader.HashOf(SqlTypes.Int8, SqlValue.From(id))).Shard;
    }

    [Test]
    public async Task A_model_with_a_tenant_is_placed_by_it()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].RunAsync("alter database postgres colocation by_parent");
        await using (TenantModel.Billing billing = new(cluster[0].ConnectionString))
        {
            await billing.Database.EnsureCreatedAsync();
            await billing.Database.ExecuteSqlRawAsync("""insert into "Tenants" select generate_series(1, 30)""");
        }

        for (int tenant = 1; tenant <= 30; tenant++)
            await TenantModel.BillAsync(cluster[tenant % cluster.Count].ConnectionString, tenant);

        Assert.That(await cluster[1].RunAsync("""select count(distinct "Id") from "Invoices" """), Is.EqualTo("30"));
        Assert.That((await cluster[0].Node.Sql.Catalogs.ReadLatestAsync(cluster[0].Node.Client, default)).Tables
            .Single(static table => table.Name == "Invoices").PrimaryKey.PlacedBy, Is.EqualTo([0]));
    }
}
