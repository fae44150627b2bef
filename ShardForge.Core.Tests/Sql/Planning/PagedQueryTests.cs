using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Compares generated pages with a local PostgreSQL. Each statement is run with values that need different plans.</summary>
[Category("Slow")]
[Spread]
public sealed class PagedQueryTests
{
    private const int StatementCount = 300, ExecutionCount = 4;

    private static readonly string[] s_sources =
    [
        "tickets",
        "tickets",
        "(select * from tickets where id % 11 <> 0)",
        "(select t.* from tickets t join live_firms f on f.id = t.firm_id)",
        "(select t.id, f.id as firm_id, state, owner_id, day, urgency, tenant, f.title as code, is_sent"
            + " from tickets t left join live_firms f on f.id = t.firm_id)",
        "(select t.id, f.id as firm_id, state, owner_id, day, f.one as urgency, tenant, f.name as code, is_sent"
            + " from tickets t left join (select *, 1 as one from live_firms) f on f.id = t.firm_id)",
        "(select t.id, c.firm_id, c.state, owner_id, day, urgency, tenant, c.name as code, is_sent"
            + " from cases c right join tickets t on c.id = t.id + 1)",
        "(select id, firm_id, state, owner_id, day, 1 as urgency, tenant, code, is_sent from tickets t"
            + " where exists (select from live_firms f where f.id = t.firm_id))",
        "(select * from tickets where id < 3000 union all select * from tickets where id >= 3000)",
        "(select * from tickets where id < 4000 union select * from tickets where id >= 2000)",
    ];

    private static readonly string[] s_conditions =
    [
        "state = $1", "($1 is null or state = $1)", "(owner_id = $2 or (owner_id is null and $2 is null))",
        "owner_id is not distinct from $2", "is_sent = $4", "($4 or id > $2)", "(not $4 or ($2 > 100 and urgency = 1) or tenant = 2)",
        "state = any (array[$1, 'failed'])", "code = 'c' || $2", "code like 'c' || $2 || '%'", "code > 'c' || $2 and code < 'c1'",
        "day > $3 and day >= '2020-06-01'", "day < $3 and day <= '2021-01-01' and day > '2020-02-01'", "(day, id) > ($3, $2)",
        "(urgency, day, id) <= (1, $3, $2)", "(state, id) >= ($1, $2)", "(owner_id, id) < ($2, 3000)", "(tenant, code) > (3, 'c' || $2)",
        "(urgency < 1 or (urgency = 1 and day > $3) or (urgency = 1 and day = $3 and id > $2))", "state = $1 and id > $2",
        "exists (select from firms f where f.id = x.urgency)", "not exists (select from live_firms f where f.id = x.firm_id)",
        "id < (select 3 * f.id from firms f where f.id = x.firm_id)", "coalesce(owner_id, 7) < $2",
    ];

    private static readonly string[] s_keys = ["day", "urgency", "tenant", "owner_id", "state", "code", "firm_id"];

    private static readonly string[] s_windows =
    [
        "row_number() over w", "lag(id, 2, -1) over w", "lead(id, urgency * 9) over w", "lag(id, -30) over w", "sum(id) over w",
        "ntile(7) over w", "last_value(id) over (w rows between 3 preceding and 40 following)", "rank() over v", "count(*) over v",
        "sum(id) over (v groups between 1 preceding and 2 following exclude ties)", "cume_dist() over v",
        "max(id) over (order by day range between interval '2 days' preceding and interval '3 days' following)",
        "nth_value(id, 25) over w", "sum(id) over (w rows between current row and unbounded following)",
    ];

    [Test]
    public async Task Pages_match_PostgreSQL()
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL.");
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : Random.Shared.Next();
        Random random = new(seed);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        foreach (string statement in HelpDesk.Statements)
            await CompareAsync(statement, statement);
        for (int i = 0; i < StatementCount; i++)
        {
            string prepare = $"prepare p{i} (text, int, date, boolean, int) as {CreateQuery(random)}";
            await CompareAsync(prepare, prepare);
            for (int run = 0; run < ExecutionCount; run++)
            {
                await CompareAsync(prepare, $"execute p{i} ({Pick(random, "'done'", "'failed'", "'held'", "'none'", "null")}, "
                    + $"{Pick(random, "5", "35", "402", "3000", "5990", "null")}, "
                    + $"{Pick(random, "'2020-01-05'", "'2020-10-27'", "'2021-08-20'", "null")}, "
                    + $"{Pick(random, "true", "false", "false", "null")}, {Pick(random, "1", "7", "20", "90")})");
            }
        }

        async Task CompareAsync(string query, string statement) => Assert.That(await SqlAnswers.AnswerAsync(connection, statement),
            Is.EqualTo(postgres.Answer(statement)).And.Not.StartWith("ERROR"), $"SHARDFORGE_SEED={seed}: {query}; {statement}");
    }

    private static string Pick(Random random, params string[] choices) => choices[random.Next(choices.Length)];

    private static string CreateQuery(Random random)
    {
        string from = $"from {Pick(random, s_sources)} x where "
            + string.Join(" and ", Enumerable.Range(0, random.Next(3)).Select(_ => Pick(random, s_conditions)).Append("true"));
        (string first, string second) = (Pick(random, s_keys), Pick(random, s_keys));
        string order = $"{first} {Pick(random, "", "", "desc", "nulls first")}, {second} {Pick(random, "", "desc")}";
        string page = $"limit $5 offset {Pick(random, "0", "0", "13")}", partition = Pick(random, "", "", "partition by day");
        return random.Next(8) switch
        {
            0 => $"select {first} a, {second} b, count(*), sum(id) {from} group by 1, 2 order by {order} {page}",
            1 => $"select {first} a, count(*), min(id) {from} group by 1 order by 1 desc, 2, 3 {page}",
            2 => $"select distinct {first} a, {second} b {from} order by 1, 2 desc {page}",
            3 => $"select max({first}), min({second}) {from}",
            4 => $"select id, {Pick(random, s_windows)}, {Pick(random, s_windows)} {from} "
                + $"window w as ({partition} order by day, id), v as (order by day) order by day, id {page}",
            5 => $"select id, code {from} order by id",
            _ => $"select id, code, firm_id {from} order by {order}, id {page}",
        };
    }
}
