using System.Data;
using ShardForge.Sql;

namespace ShardForge.Tests.Sql.SystemCatalog;

/// <summary>Tests ADO.NET's <c>GetSchema</c>, which generic tools use to inspect a database.</summary>
public sealed class SchemaTests
{
    private ShardForgeCluster _node = null!;
    private ShardForgeConnection _connection = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        _connection = await _node.Sql.OpenConnectionAsync();
        await using ShardForgeCommand create = new(
            "create table people (id int primary key, name varchar(20) not null unique); create table pets (id int, name text)",
                _connection);
        await create.ExecuteNonQueryAsync();
    }

    [OneTimeTearDown]
    public async Task CloseAsync()
    {
        await _connection.DisposeAsync();
        await _node.DisposeAsync();
    }

    [Test]
    public void Every_collection_that_is_listed_can_be_read()
    {
        DataTable collections = _connection.GetSchema();
        Assert.That(collections.Rows, Has.Count.GreaterThan(15));
        foreach (DataRow collection in collections.Rows)
        {
            string name = (string)collection["CollectionName"];
            DataTable table = _connection.GetSchema(name);
            Assert.That(table.TableName, Is.EqualTo(name));
            Assert.That(table.Columns, Has.Count.GreaterThan(0), name);
        }
    }

    [Test]
    public async Task Restrictions_narrow_a_collection()
    {
        DataTable tables = await _connection.GetSchemaAsync("Tables");
        Assert.That(Values(tables, "table_name"), Is.EquivalentTo((string[])["people", "pets"]));
        DataTable columns = await _connection.GetSchemaAsync("columns", [null, "public", "people"]);
        Assert.That(Values(columns, "column_name"), Is.EquivalentTo((string[])["id", "name"]));
        Assert.That(Values(columns, "data_type"), Is.EquivalentTo((string[])["int4", "varchar"]));
        DataTable keys = await _connection.GetSchemaAsync("PrimaryKey", [null, null, "people"]);
        Assert.That(Values(keys, "CONSTRAINT_NAME"), Is.EqualTo((string[])["people_pkey"]));
        DataTable indexes = await _connection.GetSchemaAsync("IndexColumns", [null, null, "people", "people_name_key"]);
        Assert.That(Values(indexes, "column_name"), Is.EqualTo((string[])["name"]));
    }

    [Test]
    public void An_unknown_collection_and_too_many_restrictions_are_refused()
    {
        Assert.Throws<ArgumentException>(() => _connection.GetSchema("Nonsense"));
        Assert.Throws<ArgumentException>(() => _connection.GetSchema("Users", ["a", "b"]));
    }

    private static string[] Values(DataTable table, string column) => [.. table.Rows.Cast<DataRow>().Select(row => (string)row[column])];
}
