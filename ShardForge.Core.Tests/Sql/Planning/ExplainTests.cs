using System.Data.Common;
using System.Text.Json.Nodes;
using System.Xml.Linq;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Tools read the four estimates and the sort keys from a plan.</summary>
public sealed class ExplainTests
{
    private ShardForgeCluster _db = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await _db.RunAsync("""
            create table users (id int primary key, age int, name text);
            insert into users select i, i % 9, repeat('x', 100) from generate_series(1, 200) i; analyze users
            """);
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _db.DisposeAsync();

    [TestCase("select 1")]
    [TestCase("select * from users a join users b using (age) order by a.name limit 3")]
    [TestCase("select rank() over (order by age) from users union select (select max(id) from users) from generate_series(1, 3)")]
    [TestCase("with recursive r as (select 1 n union all select n + 1 from r where n < 3) select * from r, pg_class")]
    [TestCase("update users set age = 1 where age = 2")]
    [TestCase("insert into users values (0) on conflict do nothing")]
    public async Task Every_operator_has_all_estimates(string statement)
    {
        List<string> lines = await LinesAsync($"explain {statement}");
        foreach (string line in lines.Where(static (line, i) => i == 0 || line.Contains("->  ", StringComparison.Ordinal)))
            Assert.That(line, Does.Match(@"\(cost=[\d.]+\.\.[\d.]+ rows=\d+ width=\d+\)$"));
        for (Stack<JsonNode> open = new([await PlanAsync(statement)]); open.TryPop(out JsonNode? node);)
        {
            Assert.That((double)node["Startup Cost"]!, Is.InRange(0, (double)node["Total Cost"]!));
            Assert.That(((double)node["Plan Rows"]!, (int)node["Plan Width"]!), Is.GreaterThanOrEqualTo((0.0, 0)));
            foreach (JsonNode? input in node["Plans"]?.AsArray() ?? [])
                open.Push(input!);
        }
    }

    [TestCase("select id from users order by age desc, name nulls first", "age DESC, name NULLS FIRST")]
    [TestCase("select id from users order by age + 1", "((age + 1))")]
    [TestCase("select age from users group by age order by count(*) desc", "(count(*)) DESC")]
    [TestCase("select a.id from users a join users b on a.age = b.id order by b.name", "b.name")]
    public async Task A_sort_names_its_keys(string query, string keys) =>
        Assert.That(await LinesAsync($"explain (costs off) {query}"), Has.One.EndsWith($"  Sort Key: {keys}"));

    [Test]
    public async Task The_width_is_that_of_the_columns_and_a_sort_starts_late()
    {
        JsonNode scan = await PlanAsync("select id, name from users"), sort = await PlanAsync("select id from users order by age");
        Assert.That((int)scan["Plan Width"]!, Is.InRange(104, 108));
        Assert.That((double)scan["Startup Cost"]!, Is.Zero);
        Assert.That((double)sort["Startup Cost"]!, Is.GreaterThan(0));
        Assert.That((int)sort["Plans"]![0]!["Plan Width"]!, Is.EqualTo(8));
    }

    [Test]
    public async Task Xml_and_yaml_have_the_same_fields()
    {
        const string Query = "select id from users order by age < 3";
        XElement xml = XElement.Parse((await LinesAsync($"explain (format xml) {Query}"))[0]);
        Assert.That(xml.Descendants(xml.Name.Namespace + "Sort-Key").Single().Value.Trim(), Is.EqualTo("((age < 3))"));
        Assert.That(xml.Descendants(xml.Name.Namespace + "Startup-Cost"), Is.Not.Empty);
        Assert.That((await LinesAsync($"explain (format yaml) {Query}"))[0],
            Does.StartWith("- Plan: \n    Node Type: \"Sort\"\n    Startup Cost: ")
                .And.Contain("    Sort Key: \n      - \"((age < 3))\"\n"));
    }

    private async Task<JsonNode> PlanAsync(string statement) =>
        JsonNode.Parse((await LinesAsync($"explain (format json) {statement}"))[0])![0]!["Plan"]!;

    private async Task<List<string>> LinesAsync(string text)
    {
        await using ShardForgeCommand command = _db.Sql.CreateCommand(text);
        await using DbDataReader reader = await command.ExecuteReaderAsync();
        List<string> lines = [];
        while (await reader.ReadAsync())
            lines.Add(reader.GetString(0));
        return lines;
    }
}
