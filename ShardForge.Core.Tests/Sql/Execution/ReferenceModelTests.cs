using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Random changes of parents and children, with savepoints, compared with a model.</summary>
[Category("Slow")]
public sealed class ReferenceModelTests
{
    private const string Plain = """
        create table p (a int, b int, primary key (a, b)); create table c (id int primary key, b int, a int); create index on c (a desc, b)
        """;

    private const string Unique = """
        create table p (b int, a int, unique (b, a)); create table c (id int unique, a int8, b int2)
        """;

    private const string Partitioned = """
        create table p (a int, b int, primary key (a, b)) partition by range (a); create table p1 partition of p for values from (0) to (3);
        create table p2 (b int not null, a int not null); alter table p attach partition p2 default;
        create table c (id int primary key, b int, a int) partition by range (id);
        create table c1 partition of c for values from (0) to (3);
        create table c2 (a int, id int not null, b int); alter table c attach partition c2 default
        """;

    private const string Triggered = $"""
        {Plain}; create function pass() returns trigger language plpgsql as 'begin return coalesce(new, old); end';
        create trigger early before insert or update or delete on c for each row execute function pass();
        create trigger late after insert or update or delete on p for each row execute function pass()
        """;

    [Test]
    public async Task A_key_of_two_columns_follows_its_actions_through_savepoints_and_moves(
        [Range(0, 3)] int shape, [Values("cascade", "set null", "no action", "no action initially deferred")] string action)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection session = await node.OpenAsync($"""
            {new[] { Plain, Unique, Partitioned, Triggered }[shape]};
            alter table c add foreign key (b, a) references p (b, a) on delete {action.Split(" initially")[0]} on update {action};
            insert into p (a, b) values (1, 11), (2, 12), (3, 13); insert into c (id, a, b) values (1, 1, 11), (2, 2, 12), (4, 2, 12)
            """);
        Random random = new((100 * shape) + action.Length);
        bool isDeferred = action.EndsWith("deferred", StringComparison.Ordinal);
        State committed = new([1, 2, 3], new() { [1] = 1, [2] = 2, [4] = 2 });
        for (int round = 0; round < 14; round++)
        {
            await session.RunAsync("begin; savepoint kept");
            (State now, State kept) = (committed, committed);
            for (int step = 0; step < 7; step++)
            {
                (string text, State next) = Draw(random, now, action);
                string wanted = isDeferred || next.Holds ? "done" : "23503";
                Assert.That(await session.RunAsync($"savepoint step; {text}").StateAsync(), Is.EqualTo(wanted), $"{text} in {now}");
                if (wanted == "done")
                    now = next;
                else
                    await session.RunAsync("rollback to step");

                int choice = random.Next(8);
                if (choice < 2)
                    await session.RunAsync(choice == 0 ? "savepoint kept" : "rollback to kept");
                (now, kept) = choice == 0 ? (now, now) : choice == 1 ? (kept, kept) : (now, kept);
            }

            Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo(now.Holds ? "done" : "23503"), $"{now}");
            committed = now.Holds ? now : committed;
            Assert.That(await session.RunAsync("select a, b from p order by a; select id, a, b from c order by id"),
                Is.EqualTo($"{committed}"));
        }

        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    private static (string Text, State Next) Draw(Random random, State now, string action)
    {
        State next = new([.. now.Parents], new(now.Children));
        (int key, int other, int id, int otherId) = (random.Next(1, 5), random.Next(1, 5), random.Next(1, 7), random.Next(1, 7));
        if (random.Next(5) < 2)
        {
            if (next.Parents.Add(key))
                return ($"insert into p (a, b) values ({key}, {key + 10})", next);
            int? to = next.Parents.Add(other) ? other : null;
            next.Parents.Remove(key);
            foreach (int child in now.Children.Keys.Where(each => now.Children[each] == key))
            {
                if (action == "cascade" && to is null)
                    next.Children.Remove(child);
                else if (action is "cascade" or "set null")
                    next.Children[child] = action == "cascade" ? to : null;
            }

            return (to is null ? $"delete from p where a = {key}" : $"update p set a = {to}, b = {to + 10} where a = {key}", next);
        }

        if (next.Children.TryAdd(id, key))
            return ($"insert into c (id, a, b) values ({id}, {key}, {key + 10})", next);
        if (random.Next(2) == 0)
        {
            next.Children[id] = key;
            return ($"insert into c (id) values ({id}) on conflict (id) do update set a = {key}, b = {key + 10}", next);
        }

        bool moves = next.Children.TryAdd(otherId, now.Children[id]);
        next.Children.Remove(id);
        return (moves ? $"update c set id = {otherId} where id = {id}" : $"delete from c where id = {id}", next);
    }

    private sealed record State(HashSet<int> Parents, Dictionary<int, int?> Children)
    {
        public bool Holds => Children.Values.OfType<int>().All(Parents.Contains);

        public override string ToString() => string.Join(' ', Parents.Order().Select(static key => $"{key}|{key + 10}")
            .Concat(Children.OrderBy(static each => each.Key).Select(static each => $"{each.Key}|{each.Value}|{each.Value + 10}")));
    }
}
