using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>A small help desk with skewed data, and a count of the rows that a statement reads from it.</summary>
internal static class HelpDesk
{
    public static readonly string[] Statements =
    [
        "create table firms (id int primary key, name text not null, is_deleted boolean not null)",
        "insert into firms select i, 'name' || lpad((i * 7 % 3000)::text, 4, '0'), i % 50 = 0 from generate_series(1, 3000) i",
        "create index on firms (name)",
        """
        create table tickets (id int primary key, firm_id int not null, state text not null, owner_id int, opened timestamptz not null,
            day date not null, urgency int not null, tenant int, code text not null, data jsonb not null, is_sent boolean not null)
        """,
        """
        insert into tickets select i, i % 3000 + 1, case when i % 1000 = 0 then 'failed' when i % 7 = 0 then 'held' else 'done' end,
            case when i % 5 = 0 then i % 1000 end, timestamptz '2020-01-01 00:00Z' + i * interval '1 hour', date '2020-01-01' + i / 10,
            i % 3, nullif(i % 6, 0), 'c' || i, jsonb_build_object('kind', case when i % 999 = 0 then 'x' else 'y' end,
            'by', 'u' || i % 600), i < 5995
        from generate_series(1, 6000) i
        """,
        "create index on tickets (firm_id)",
        "create index on tickets (state)",
        "create index on tickets (owner_id)",
        "create index on tickets (opened)",
        "create index on tickets (day)",
        "create index on tickets (urgency desc, day)",
        "create unique index on tickets (tenant, code)",
        "create index on tickets ((data ->> 'kind'))",
        "create index on tickets ((data ->> 'by'))",
        "create index on tickets (id) where not is_sent",
        "create table mails (id int primary key, state text not null, due timestamptz not null, subject text not null)",
        """
        insert into mails select i, case when i > 2995 then 'unsent' when i > 2990 then 'stuck' else 'sent' end,
            case when i > 2995 then timestamptz '2999-01-01 00:00Z' else timestamptz '2001-01-01 00:00Z' + i * interval '1 day' end,
            's' || i
        from generate_series(1, 3000) i
        """,
        "create index on mails (id) where state in ('unsent', 'stuck')",
        "create index on mails (subject) where due > '2015-01-01 00:00Z'",
        "create view live_firms as select id, name, upper(name) as title from firms where not is_deleted",
        "create view cases as select t.id, t.opened, t.state, f.name, f.id as firm_id from tickets t join live_firms f on f.id = t.firm_id",
        "create view parties as select id, name, 'firm' as kind from firms union all select id, code, 'ticket' from tickets",
        "analyze",
    ];

    public static async Task<(string Answer, int RowsRead)> MeasureAsync(this ShardForgeConnection connection, string statement)
    {
        long before = CountRowsRead(connection);
        string answer = await SqlAnswers.AnswerAsync(connection, statement);
        Assert.That(answer, Does.Not.StartWith("ERROR"), statement);
        return (answer, (int)(CountRowsRead(connection) - before));
    }

    private static long CountRowsRead(ShardForgeConnection connection)
    {
        connection.Session.Engine.Monitor.Statements.Read();
        return connection.Session.Engine.Monitor.Usage.Read().Sum(static usage => usage.RowsRead);
    }
}
