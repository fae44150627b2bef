using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Clients that add children while others delete and renumber their parents.</summary>
internal static class Families
{
    /// <summary>The clients leave the parents with negative ids alone.</summary>
    public const string Tables = """
        create table parent (id int primary key) with (colocation = false);
        create table child (id serial primary key, parent int not null references parent on update cascade) with (colocation = false);
        insert into parent select generate_series(-2, 3)
        """;

    private const int Rounds = 100, Parents = 4;

    /// <summary>Runs two clients on each node, and checks after each of their transactions that no child is without its parent.</summary>
    public static async Task WorkAsync(params DriverProcess[] nodes)
    {
        int seed = Random.Shared.Next(1_000_000);
        TestContext.Out.WriteLine($"seed {seed}");
        int[] ports = await Task.WhenAll(nodes.Select(static node => node.FindPostgresPortAsync()));
        List<string>[] answers =
            await Task.WhenAll(ports.Concat(ports).Select((port, client) => WorkAsync(port, new Random(seed + client))));
        Assert.That(answers.SelectMany(static each => each), Does.Contain("").And.Contain("23503"));
    }

    private static async Task<List<string>> WorkAsync(int port, Random random)
    {
        await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port);
        List<string> answers = [];
        for (int round = 0; round < Rounds; round++)
        {
            int id = random.Next(Parents);
            string sql = random.Next(6) switch
            {
                0 => $"insert into parent values ({id}) on conflict do nothing",
                1 => $"delete from parent where id = {id}",
                2 => $"delete from child where parent = {id}; delete from parent where id = {id}",
                3 => $"update parent set id = {random.Next(Parents)} where id = {id}",
                _ => $"insert into child (parent) values ({id})",
            };
            answers.Add(await connection.AnswerAsync(sql));
            Assert.That(answers[^1], Is.AnyOf("", "23503", "23505", "40001", "40P01"), sql);
            Assert.That(await connection.RunAsync("select * from child where parent not in (select id from parent)"), Is.Empty);
        }

        return answers;
    }
}
