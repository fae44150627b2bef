using System.Text.RegularExpressions;

namespace ShardForge.Benchmarks.Sql.Mapper;

/// <summary>A help desk with skewed data, and queries of it in the shapes that EF Core sends.</summary>
internal static partial class MapperQueries
{
    // A query filter for deleted rows, and a table for each concrete type.
    private const string Customers = "(select c.id, c.name, c.tenant_id from customers c where not c.is_deleted) c0";
    private const string Notes = "(select id, ticket_id, written, 'Reply' as kind from replies"
        + " union all select id, ticket_id, written, 'Memo' from memos) n";

    private static readonly DateTime s_start = new(2024, 1, 1, 0, 0, 0, DateTimeKind.Utc);
    private static readonly string[] s_states = ["closed", "solved", "open", "escalated", "spam"];

    // Each @name becomes a parameter with a random value of that kind.
    private static readonly string[] s_shapes =
    [
        "select * from tickets where id = @ticket limit 1",
        "select * from tickets where id = any (@tickets) order by id",
        "select * from tickets where state = @state order by opened desc limit @page",
        "select * from tickets where state = any (@states) order by opened desc limit @page",
        "select * from tickets where state <> 'closed' and agent_id = @agent order by id limit @page",
        "select count(*) from tickets where state = @state",
        "select exists (select 1 from tickets where state = @state and customer_id = @customer)",
        "select * from tickets where customer_id = @customer order by opened desc, id limit @page",
        "select * from tickets where agent_id = @agent or (agent_id is null and @agent is null) order by id limit @page",
        "select * from tickets where (not @flag or state = @state) and (@flag or agent_id = @agent) order by opened desc limit @page",
        "select * from tickets where agent_id is null and state = @state order by opened limit @page",
        "select * from tickets where is_unread = @flag order by id limit @page",
        "select * from tickets where opened >= @time order by opened limit @page",
        "select count(*) from tickets where opened >= @time and opened < @time + interval '1 hour'",
        "select * from tickets where opened <= now() and opened < @time order by opened desc limit @page",
        "select * from tickets where opened > now() - interval '1 day' order by id limit @page",
        "select * from tickets where (day, id) > (@time::date, @ticket) order by day, id limit @page",
        "select * from tickets where day < @time::date or (day = @time::date and id < @ticket) order by day desc, id desc limit @page",
        "select * from tickets order by opened desc limit @page offset @skip",
        "select * from tickets order by day desc, priority, id limit @page",
        "select id from tickets where state = @state order by day, priority desc, id limit 1 for update skip locked",
        "select * from tickets where data ->> 'channel' = 'mail' and data ->> 'order' = @order order by id",
        "select * from tickets where data ->> 'channel' = @channel order by opened desc limit @page",
        "select day, count(*) from tickets group by day order by day desc limit @page",
        "select day, priority, count(*) from tickets group by day, priority order by day desc, priority limit @page",
        "select state, count(*) from tickets where customer_id = @customer group by state order by state",
        "select distinct day from tickets where day >= @time::date order by day limit @page",
        "select min(opened), max(opened) from tickets",
        "select max(opened) from tickets where state = @state",
        "select id, opened - lag(opened) over (order by opened) from tickets order by opened limit @page",
        "select * from customers where email = @email limit 2",
        "select * from customers where tenant_id = @tenant and email = @email limit 1",
        "select * from customers where lower(name) = lower(@name) order by id",
        "select * from customers where name like @prefix order by name, id limit @page",
        "select * from customers c left join tickets t on c.id = t.customer_id where c.name like @prefix order by c.id, t.id",
        $"select t.id, c0.name from tickets t join {Customers} on t.customer_id = c0.id order by c0.name desc, t.id limit @page",
        $"select t.id, c0.name from tickets t left join {Customers} on t.customer_id = c0.id order by t.opened desc limit @page",
        $"select t.id from tickets t join {Customers} on t.customer_id = c0.id where t.state = @state order by t.opened limit @page",
        $"select t.id from tickets t join {Customers} on t.customer_id = c0.id where c0.name = @name order by t.id limit @page",
        $"select max(c0.name) from {Customers}",
        $"select * from {Notes} order by n.written desc limit @page",
        $"select max(n.written) from {Notes}",
        $"select * from {Notes} where n.ticket_id = @ticket order by n.id",
        $"select n.id, t.state from {Notes} join tickets t on n.ticket_id = t.id order by n.written desc limit @page",
        "select id from replies union select id from memos order by id desc limit @page",
        "select t.id, r.id from (select * from tickets where state = @state order by opened desc limit @page) t"
            + " left join replies r on t.id = r.ticket_id order by t.opened desc, r.id",
        "select t.id, (select count(*) from replies r where t.id = r.ticket_id) from tickets t order by t.opened desc limit @page",
        "select t.id from tickets t where t.state = @state and not exists (select 1 from replies r where t.id = r.ticket_id)"
            + " order by t.opened limit @page",
        "select c.id, t.id from customers c left join lateral (select id from tickets where c.id = customer_id order by opened desc"
            + " limit 1) t on true where c.id = any (@customers) order by c.id",
        "select c.id, t.id from customers c left join (select * from (select id, customer_id, row_number() over (partition by"
            + " customer_id order by opened desc) as place from tickets) a where place <= 3) t on c.id = t.customer_id"
            + " where c.id = @customer order by t.id",
    ];

    public static string[] CreateSchema(int tickets) =>
    [
        """
        create table customers (
            id int primary key, tenant_id int not null, name text not null, email text not null, is_deleted boolean not null);
        create unique index on customers (tenant_id, email);
        create index on customers (name);
        create index on customers (lower(name));
        create table tickets (id int primary key, customer_id int not null, agent_id int, state text not null, priority int not null,
            opened timestamptz not null, day date not null, is_unread boolean not null, data jsonb not null);
        create index on tickets (customer_id);
        create index on tickets (agent_id);
        create index on tickets (state);
        create index on tickets (opened);
        create index on tickets (day);
        create index on tickets (id) where is_unread;
        create index on tickets ((data ->> 'channel'));
        create index on tickets ((data ->> 'order'));
        create table replies (id int primary key, ticket_id int not null, written timestamptz not null);
        create table memos (like replies including all);
        create index on replies (ticket_id);
        create index on replies (written);
        create index on memos (ticket_id);
        create index on memos (written)
        """,
        $"""
        insert into customers select i, i % 8, 'Name ' || lpad(i::text, 6, '0'), i || '@example.org', i % 50 = 0
        from generate_series(1, {tickets / 10}) i
        """,
        $"""
        insert into tickets select i, 1 + ({tickets / 10} * power(i::bigint * 7919 % 10007 / 10007.0::float8, 3))::int % {tickets / 10},
            case when i % 5 = 0 then i / 5 % 500 end,
            case when i % 2003 = 0 then 'escalated' when i > {tickets} * 0.99 then 'open' when i % 7 = 0 then 'solved' else 'closed' end,
            i % 3, timestamptz '2024-01-01 00:00Z' + i * interval '10 minutes', date '2024-01-01' + i / 144, i % 5003 = 0,
            jsonb_build_object('channel', case when i % 1999 = 0 then 'fax' else 'mail' end, 'order', 'o' || i / 3)
        from generate_series(1, {tickets}) i
        """,
        $"""
        insert into replies select 2 * i, 2 * i, timestamptz '2024-01-01 00:01Z' + i * interval '20 minutes'
        from generate_series(1, {tickets / 2}) i;
        insert into memos select 10 * i + 1, 10 * i, timestamptz '2024-01-01 00:02Z' + i * interval '100 minutes'
        from generate_series(1, {tickets / 10}) i
        """,
    ];

    public static (string Text, object[] Values) Create(int number, Random random, int tickets)
    {
        List<string> names = [];
        string text = Parameter().Replace(s_shapes[number % s_shapes.Length], match =>
        {
            if (!names.Contains(match.Value))
                names.Add(match.Value);
            return $"${names.IndexOf(match.Value) + 1}";
        });
        return (text, [.. names.Select(name => ValueOf(name, random, tickets))]);
    }

    private static object ValueOf(string name, Random random, int tickets) => name switch
    {
        "@ticket" => random.Next(1, tickets),
        "@tickets" => Enumerable.Range(0, 30).Select(_ => random.Next(1, tickets)).ToArray(),
        "@customer" => 1 + (int)(tickets / 10.0 * Math.Pow(random.NextDouble(), 3)),
        "@customers" => Enumerable.Range(0, 10).Select(_ => random.Next(1, tickets / 10)).ToArray(),
        "@state" => s_states[random.Next(s_states.Length)],
        "@states" => random.GetItems(s_states, 2),
        "@agent" => random.Next(500),
        "@tenant" => random.Next(8),
        "@flag" => random.Next(2) == 0,
        "@time" => s_start.AddMinutes(10L * random.Next(tickets)),
        "@order" => $"o{random.Next(tickets / 3)}",
        "@channel" => random.Next(2) == 0 ? "fax" : "mail",
        "@email" => $"{random.Next(1, tickets / 10)}@example.org",
        "@name" => $"Name {random.Next(1, tickets / 10):D6}",
        "@prefix" => $"Name {random.Next(1, tickets / 100):D5}%",
        "@skip" => 20 * random.Next(20),
        "@page" => 10 * random.Next(1, 6),
        _ => throw new ArgumentOutOfRangeException(nameof(name)),
    };

    [GeneratedRegex("@[a-z]+", RegexOptions.None, matchTimeoutMilliseconds: 1_000)]
    private static partial Regex Parameter();
}
