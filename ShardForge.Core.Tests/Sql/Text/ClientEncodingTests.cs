using System.Text;
using Npgsql;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Text;

public sealed class ClientEncodingTests
{
    [Test]
    public async Task A_LATIN1_client_sends_and_receives_its_own_bytes_in_all_formats()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.Cluster.RunAsync(
            "create type mood as enum ('müde'); create table tä (größe text, tags text[], j jsonb, b bytea, m mood)");
        await using NpgsqlConnection connection = await OpenAsync(node, "ISO-8859-1");
        await using NpgsqlCommand insert = new(
            "insert into tä values ($1 || 'é', $2, $3, $4, 'müde') returning größe, tags, j, b, row(größe, 1), m::text", connection);
        insert.Parameters.AddRange((NpgsqlParameter[])[new() { Value = "ä" }, new() { Value = (string?[])["ö", null] },
            new() { Value = "\"ü\"", DataTypeName = "jsonb" }, new() { Value = (byte[])[0xE4, 0] }]);

        await using (NpgsqlDataReader reader = await insert.ExecuteReaderAsync())
        {
            await reader.ReadAsync();
            Assert.That(Enumerable.Range(0, 6).Select(reader.GetValue), Is.EqualTo(
                (object[])["äé", (string?[])["ö", null], "\"ü\"", (byte[])[0xE4, 0], (object[])["äé", 1], "müde"]));
            Assert.That(reader.GetName(0), Is.EqualTo("größe"));
        }

        await using (NpgsqlBinaryImporter importer = await connection.BeginBinaryImportAsync("copy tä (größe) from stdin binary"))
        {
            await importer.WriteRowAsync(CancellationToken.None, "ß");
            await importer.CompleteAsync();
        }

        Assert.That(await node.Cluster.RunAsync("select größe, tags, j from tä order by 1"), Is.EqualTo("ß|| äé|{ö,NULL}|\"ü\""));
        await using NpgsqlCommand euro = new("select chr(8364)", connection), missing = new("table ÿ", connection);
        Assert.That((await Assert.ThrowsAsync<PostgresException>(() => euro.ExecuteScalarAsync()))!.SqlState, Is.EqualTo("22P05"));
        Assert.That((await Assert.ThrowsAsync<PostgresException>(() => missing.ExecuteScalarAsync()))!.MessageText, Does.Contain("\"ÿ\""));
    }

    [Test]
    public async Task A_WIN1252_client_has_the_euro_sign_and_no_character_for_an_unassigned_byte()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await node.Cluster.RunAsync("create table t (a text)");

        // Npgsql sends and shows the bytes as they are, because its own side is Latin-1.
        await using NpgsqlConnection connection = await OpenAsync(node, "WIN1252");
        await using NpgsqlCommand query = new("select ascii('\u0080') || chr(8364) || pg_client_encoding()", connection);
        Assert.That(await query.ExecuteScalarAsync(), Is.EqualTo("8364\u0080WIN1252"));
        query.CommandText = "select '\u0081'";
        Assert.That((await Assert.ThrowsAsync<PostgresException>(() => query.ExecuteScalarAsync()))!.SqlState, Is.EqualTo("22P05"));

        await using (TextWriter writer = await connection.BeginTextImportAsync("copy t from stdin"))
            await ((StreamWriter)writer).BaseStream.WriteAsync((byte[])[0x80, (byte)'\n']);
        Assert.That(await node.Cluster.RunAsync("table t"), Is.EqualTo("€"));
    }

    private static async Task<NpgsqlConnection> OpenAsync(WireNode node, string encoding)
    {
        NpgsqlConnectionStringBuilder settings = node.ConnectionString();
        (settings.ClientEncoding, settings.Encoding, settings.Pooling) = (encoding, Encoding.Latin1.WebName, false);
        NpgsqlConnection connection = new(settings.ToString());
        await connection.OpenAsync();
        return connection;
    }
}
