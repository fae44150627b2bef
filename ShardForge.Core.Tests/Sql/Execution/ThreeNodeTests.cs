using System.Data.Common;
using ShardForge.Sql;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Every node of a cluster can read and write every table.</summary>
[Spread]
public sealed class ThreeNodeTests
{
    [Test]
    public async Task A_row_written_on_one_node_is_read_updated_and_deleted_on_others()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await ExecuteAsync(cluster[0], "create table users (id int primary key, name text not null)");
        Assert.That(await ExecuteAsync(cluster[1], "insert into users values (42, 'Ann'), (43, 'Bob')"), Is.EqualTo(2));

        await using (DbCommand find = cluster[2].Sql.CreateCommand("select name from users where id = @id"))
        {
            find.Parameters.Add(new ShardForgeParameter("id", 42));
            Assert.That(await find.ExecuteScalarAsync(), Is.EqualTo("Ann"));
        }

        Assert.That(await ExecuteAsync(cluster[2], "update users set name = 'Anna' where id = 42"), Is.EqualTo(1));
        Assert.That(await ExecuteAsync(cluster[1], "delete from users where id = 43"), Is.EqualTo(1));
        await using ShardForgeConnection connection = await cluster[0].Sql.OpenConnectionAsync();
        Assert.That(await SqlAnswers.AnswerAsync(connection, "select id, name from users"), Is.EqualTo("id integer|name text\n42|Anna"));
        Assert.That(await SqlAnswers.AnswerAsync(connection, "insert into users values (42, 'again')"), Is.EqualTo("ERROR 23505"));
    }

    [TestCase("update accounts set balance = 70 where id = @id", 1, "71")]
    [TestCase("update accounts set balance = 100 where id = @id", 1, "101")]
    [TestCase("delete from accounts where id = @id", 0, "")]
    public async Task An_update_applies_to_the_latest_committed_row_after_an_earlier_read(string other, int count, string left)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await ExecuteAsync(cluster[0], "create table accounts (id int primary key, balance int not null)");
        await ExecuteAsync(cluster[0], "insert into accounts select id, 100 from generate_series(1, 9) id");

        // Each node reads rows of local and of remote leaders, and uses a cached plan from its second statement on.
        for (int id = 1; id <= 9; id++)
        {
            await using ShardForgeConnection connection = await cluster[id % 3].Sql.OpenConnectionAsync();
            await using DbTransaction transaction = await connection.BeginTransactionAsync();
            await using DbCommand read = CommandOf(connection, "select balance from accounts where id = @id", id);
            await using DbCommand add = CommandOf(connection, "update accounts set balance = balance + 1 where id = @id", id);
            Assert.That(await read.ExecuteScalarAsync(), Is.EqualTo(100));
            await ExecuteAsync(cluster[(id + 1) % 3], other.Replace("@id", $"{id}", StringComparison.Ordinal));

            Assert.That(await add.ExecuteNonQueryAsync(), Is.EqualTo(count));
            await transaction.CommitAsync();
            Assert.That($"{await read.ExecuteScalarAsync()}", Is.EqualTo(left));
        }
    }

    private static DbCommand CommandOf(DbConnection connection, string text, int id)
    {
        DbCommand command = connection.CreateCommand();
        command.CommandText = text;
        command.Parameters.Add(new ShardForgeParameter("id", id));
        return command;
    }

    private static async Task<int> ExecuteAsync(ShardForgeCluster node, string text)
    {
        await using DbCommand command = node.Sql.CreateCommand(text);
        return await command.ExecuteNonQueryAsync();
    }
}
