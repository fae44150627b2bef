using ShardForge.Sql;
using ShardForge.Sql.Planner;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Tests that queries in the shapes of a data mapper read about as many rows as they return.</summary>
[Spread]
public sealed class RowsReadTests
{
    private const int Few = 400;

    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        foreach (string statement in HelpDesk.Statements)
            await _node.RunAsync(statement);
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("select * from tickets where state = $1 order by opened desc limit 20", "'done'", "'failed'", "'none'", "'held'")]
    [TestCase("select * from tickets where state = any ($1) order by opened desc limit 20", "'{done}'", "'{failed,none}'", "'{}'")]
    [TestCase("select * from tickets where state in ($1, $2) order by opened desc limit 20", "'done', 'held'", "'failed', 'none'")]
    [TestCase("select * from tickets where owner_id = $1::int or (owner_id is null and $1 is null) order by id limit 20", "null", "35")]
    [TestCase("select * from tickets where owner_id is not distinct from $1::int order by id limit 20", "35", "null")]
    [TestCase("select * from tickets t join firms f on f.id = t.firm_id where $1::text is null or f.name = $1 order by t.id limit 9",
        "null", "'name0007'")]
    [TestCase("select * from tickets where data ->> 'kind' = $1 and data ->> 'by' = $2", "'y', 'u7'", "'x', 'u7'")]
    [TestCase("select * from firms f left join tickets t on t.firm_id = f.id where f.name like $1 order by f.id", "'name123%'")]
    [TestCase("select * from tickets where opened > $1 order by firm_id limit 20", "'2020-01-02'", "'2020-09-06'")]
    [TestCase("select * from tickets where opened > now() - $1::interval order by id limit 20", "'500 years'", "'1 day'")]
    [TestCase("select * from mails where state = $1 order by id limit 20", "'sent'", "'unsent'", "'stuck'")]
    [TestCase("select * from mails where state = any ($1) order by id limit 20", "'{unsent,sent}'", "'{unsent,stuck}'")]
    [TestCase("select * from mails where due > now() - $1::interval order by subject", "'1 day'")]
    [TestCase("select * from tickets where is_sent = $1 order by id limit 20", "true", "false")]
    [TestCase("update mails set subject = subject where state = $1", "'unsent'")]
    public async Task Each_value_gets_a_plan_that_reads_few_rows(string query, params string[] values)
    {
        await using ShardForgeConnection connection = await _node.OpenAsync($"prepare p as {query}");
        foreach (string each in values.Concat(values))
            await RequireFewAsync(connection, $"execute p ({each})");
    }

    [TestCase("select * from tickets where opened <= now() and opened < '2020-01-09' order by opened desc limit 20")]
    [TestCase("select * from tickets where opened > '2020-01-01' and opened >= '2020-08-01' order by opened limit 20")]
    [TestCase("select * from tickets where (state, id) > ('done', 5000) order by state, id limit 20")]
    [TestCase("select * from tickets where state < 'held' or (state = 'held' and id < 700) order by state desc, id desc limit 20")]
    [TestCase("select * from tickets where urgency < 1 or (urgency = 1 and day > '2021-06-01') or (urgency = 1 and day = '2021-06-01'"
        + " and id > 5175) order by urgency desc, day, id limit 20")]
    [TestCase("select * from tickets where code = 'c4002'")]
    [TestCase("select * from tickets where code like 'c400%'")]
    [TestCase("select id from tickets order by day, urgency desc limit 1 for update skip locked")]
    [TestCase("select id, (select name from firms where id = firm_id) from tickets order by day, 2 limit 20")]
    [TestCase("select day, tenant, count(*) from tickets group by 1, 2 order by day desc, tenant limit 20")]
    [TestCase("select day, count(*) from tickets group by 1 order by day desc, 2 limit 5")]
    [TestCase("select distinct day, tenant from tickets order by day, tenant limit 20")]
    [TestCase("select id from tickets union select id from firms order by 1 desc limit 20")]
    [TestCase("select id, urgency - lag(urgency) over w, lead(id, 3) over w, sum(id) over w from tickets window w as (order by id)"
        + " order by id limit 20")]
    [TestCase("select id, count(*) over (partition by day), rank() over (partition by day order by code) from tickets"
        + " order by day limit 9")]
    [TestCase("select t.id, f.title from tickets t join live_firms f on f.id = t.firm_id order by f.name, t.id limit 20")]
    [TestCase("select * from cases order by name limit 20")]
    [TestCase("select * from cases c left join live_firms f on f.id = c.id order by c.opened desc limit 20")]
    [TestCase("select max(name), min(id) from live_firms")]
    [TestCase("select max(id) from parties")]
    [TestCase("select * from parties p join firms f on f.id = p.id order by p.id limit 20")]
    [TestCase("with w as (select * from firms where not is_deleted) select * from tickets t join w on w.id = t.firm_id"
        + " order by w.name limit 9")]
    public async Task Query_stops_when_it_has_its_rows(string query)
    {
        await using ShardForgeConnection connection = await _node.Sql.OpenConnectionAsync();
        await RequireFewAsync(connection, query);
    }

    [TestCase("select * from tickets where id = $1 and ($1 < 500 or owner_id = 5)", 1)]
    [TestCase("select * from tickets t join firms f on f.id = t.firm_id where t.firm_id = $1", 1)]
    [TestCase("select * from tickets where state = case when $1 % 2 = 0 then 'failed' else 'done' end order by opened limit 5", 2)]
    public async Task Statement_is_planned_once_for_each_kind_of_values(string query, int count)
    {
        await using ShardForgeConnection connection = await _node.OpenAsync($"prepare p (int) as {query}; execute p (1)");
        HashSet<QueryPlan> plans = new(ReferenceEqualityComparer.Instance);
        for (int i = 1; i < 1_000; i += 37)
        {
            await connection.RunAsync($"execute p ({i})");
            plans.Add(connection.Session.Prepared.Find("p")!.Text.PlansFor(connection.Session.Settings.View).FindPlan(0)!.Rows);
        }

        Assert.That(plans, Has.Count.EqualTo(count));
    }

    [Test]
    public async Task Scan_of_a_whole_table_counts_all_its_rows()
    {
        await using ShardForgeConnection connection = await _node.Sql.OpenConnectionAsync();
        Assert.That((await connection.MeasureAsync("select sum(urgency + tenant) from tickets")).RowsRead, Is.EqualTo(6_000));
    }

    [Test]
    public async Task Skip_scan_gives_up_when_the_first_column_has_many_more_values_than_expected()
    {
        await using ShardForgeConnection connection = await _node.OpenAsync("""
            create table logins (id int primary key, tenant int, name text) with (autovacuum_enabled = off);
            create index on logins (tenant, name);
            insert into logins select i, i % 2, 'n' || i from generate_series(1, 3000) i;
            analyze logins;
            update logins set tenant = id where id < 500
            """);
        Assert.That(await connection.RunAsync("explain analyze select id from logins where name = 'n7'"),
            Does.Contain("Index Skip Scan").And.Contain("Seq Scan"));
        Assert.That(await connection.RunAsync("select id from logins where name = 'n7'"), Is.EqualTo("7"));
    }

    private static async Task RequireFewAsync(ShardForgeConnection connection, string statement)
    {
        (_, int read) = await connection.MeasureAsync(statement);
        Assert.That(read, Is.LessThan(Few), read < Few ? "" : $"{statement}: {await connection.RunAsync($"explain analyze {statement}")}");
    }
}
