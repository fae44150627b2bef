using System.Data;
using DbUp;
using DbUp.Builder;
using DbUp.Engine;

namespace ShardForge.Tests.Libraries;

public sealed class DbUpTests
{
    [Test]
    public async Task An_upgrade_that_loses_its_node_is_continued_by_another_and_applies_each_script_once()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        EnsureDatabase.For.PostgresqlDatabase(deployment[0]);
        Assert.That(Scripts(deployment[0], () => deployment.LoseNodeAsync().GetAwaiter().GetResult()).Build().PerformUpgrade().Successful,
            Is.False);

        UpgradeEngine upgrade = Scripts(deployment[1], static () => { }).Build();
        await deployment.UntilAsync("the upgrade is done", () =>
            Task.FromResult(upgrade.PerformUpgrade().Error is { } error ? throw error : true));
        Assert.That(upgrade.GetExecutedScripts(), Is.EqualTo(new[] { "1 tables", "2 prices", "3 audit" }));
        Assert.That(await deployment.QueryAsync("select string_agg(name || price, ' ' order by id) from product"), Is.EqualTo("tea2 jam2"));
        Assert.That(await deployment.QueryAsync("select count(*) from audit"), Is.EqualTo("2"));
    }

    private static UpgradeEngineBuilder Scripts(string connectionString, Action duringSecond) => DeployChanges.To
        .PostgresqlDatabase(connectionString).WithTransactionPerScript().WithVariablesDisabled()
        .WithScript("1 tables", "create table product (id serial primary key, name text); insert into product (name) values ('tea');")
        .WithScript("2 prices", new PriceScript(duringSecond))
        .WithScript("3 audit", """
            create table audit (id int);
            create function note() returns trigger language plpgsql as $$ begin insert into audit values (new.id); return new; end $$;
            create trigger noted after update on product for each row execute function note();
            update product set price = price + 1;
            """);

    private sealed class PriceScript(Action during) : IScript
    {
        public string ProvideScript(Func<IDbCommand> dbCommandFactory)
        {
            using IDbCommand command = dbCommandFactory();
            command.CommandText = "alter table product add price int not null default 1; insert into product (name) values ('jam')";
            command.ExecuteNonQuery();
            during();
            return "create index on product (price);";
        }
    }
}
