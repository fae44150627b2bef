using Npgsql;
using Respawn;

namespace ShardForge.Tests.Libraries;

public sealed class RespawnTests
{
    [Test]
    public async Task A_reset_empties_tables_that_reference_each_other_also_after_the_loss_of_a_node()
    {
        const string Fill = "insert into team default values; insert into hr.person (team) values (1); update team set lead = 1";
        await using Deployment deployment = await Deployment.StartAsync();
        await deployment.QueryAsync("""
            create schema hr;
            create table kept as select 1 as n;
            create table team (id serial primary key, lead int);
            create table hr.person (id int generated always as identity primary key, team int references team, boss int references hr.person);
            alter table team add foreign key (lead) references hr.person
            """);
        await using NpgsqlConnection first = new(deployment[0]), second = new(deployment[2]);
        await Task.WhenAll(first.OpenAsync(), second.OpenAsync());
        Respawner respawner = await Respawner.CreateAsync(
            first, new RespawnerOptions { DbAdapter = DbAdapter.Postgres, TablesToIgnore = ["kept"], WithReseed = true });
        await deployment.QueryAsync(Fill);
        await respawner.ResetAsync(first);

        // The foreign keys accept these rows only if the sequences have been reset.
        await deployment.QueryAsync(Fill);
        await deployment.LoseNodeAsync();
        await deployment.UntilAsync("the tables are reset", async () =>
        {
            await respawner.ResetAsync(second);
            return true;
        });

        Assert.That(
            await deployment.QueryAsync("select concat((select count(*) from team), (select count(*) from hr.person), n) from kept"),
            Is.EqualTo("001"));
    }
}
