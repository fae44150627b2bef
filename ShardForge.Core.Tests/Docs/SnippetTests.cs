using NUnit.Framework;
using ShardForge.Samples;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Docs;

/// <summary>Every C# block in README.md and docs/ is code from samples/, including its usings, so it compiles.</summary>
[TestFixture]
public sealed class SnippetTests
{
    private static readonly string s_root = RepositoryFiles.Root;

    private static IEnumerable<string> Pages => RepositoryFiles.Pages;

    [TestCaseSource(nameof(Pages))]
    public void Every_block_of_code_is_compiled(string page)
    {
        Dictionary<string, string> snippets = ReadSnippets();
        string[] lines = File.ReadAllLines(Path.Combine(s_root, page));
        for (int at = 0; at < lines.Length; at++)
        {
            if (lines[at] != "```csharp")
                continue;
            string marker = at == 0 ? "" : lines[at - 1];
            Assert.That(
                marker, Does.Match("^<!-- snippet: [a-z-]+ -->$"), $"{page}, line {at + 1}: the block does not say which snippet it is");
            string name = marker["<!-- snippet: ".Length..^" -->".Length];
            int end = Array.IndexOf(lines, "```", at);
            Assert.That(snippets, Does.ContainKey(name), $"{page}, line {at}");
            Assert.That(
                string.Join('\n', lines[(at + 1)..end]), Is.EqualTo(snippets[name]),
                $"{page}, line {at}: differs from the snippet '{name}' in samples");
        }
    }

    [Test]
    public async Task The_snippet_of_the_lost_node_does_what_it_says() => await new LostNodeTests().A_value_survives_the_loss_of_a_node();

    [Test]
    public async Task The_entity_framework_example_passes() => await new LibraryTests().A_saved_book_survives_the_loss_of_its_node();

    [Test]
    public async Task The_first_program_keeps_its_index_and_pages_in_order()
    {
        await new CustomerBookTests().The_index_follows_a_customer_who_moves_also_while_a_node_is_lost();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        CustomerBook customers = new(db);
        foreach (int id in new[] { 9, 10, 2, 1_000_000, 3 })
            await customers.SaveAsync(new Customer(id, $"n{id}", id % 2 == 0 ? "a" : "a/b"));
        List<int> seen = [];
        for (List<Customer> page = await customers.PageAsync(null, 2); page.Count > 0; page = await customers.PageAsync(page[^1].Id, 2))
            seen.AddRange(page.Select(static customer => customer.Id));
        Assert.That(seen, Is.EqualTo(new[] { 2, 3, 9, 10, 1_000_000 }));
        Assert.That(await customers.InCityAsync("a"), Is.EqualTo(new[] { 2, 10, 1_000_000 }));
        Assert.That(await customers.InCityAsync("a/b"), Is.EqualTo(new[] { 3, 9 }));
        await db.DeleteAsync("customer/0000000003");
        Assert.That(await CustomerProgram.BringBackAsync(db, "customer/0000000003"), Is.False, "it was not there a minute ago");
    }

    [Test]
    public async Task The_recipe_for_exactly_once_works_at_its_first_start_and_goes_on_at_the_next()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        for (int start = 1; start <= 2; start++)
        {
            using CancellationTokenSource stop = new();
            Task run = DocsSnippets.ApplyOnceAsync(db, KeyRange.Prefix("in/"), "position"u8.ToArray(), async (transaction, changes) =>
            {
                foreach (KeyChange change in changes)
                    await transaction.PutAsync($"out/{start}/{System.Text.Encoding.UTF8.GetString(change.Key)}", change.Value);
            }, stop.Token);
            await UntilAsync(() => run.IsCompleted || db.GetAsync("position").AsTask().Result is not null, "a position is stored");
            await db.PutAsync($"in/{start}", "v");
            await UntilAsync(
                () => run.IsCompleted || db.GetAsync($"out/{start}/in/{start}").AsTask().Result is not null, "the change was applied");
            await stop.CancelAsync();
            Assert.That(async () => await run, Throws.InstanceOf<OperationCanceledException>());
        }

        Assert.That(await ScanAsync(db, KeyRange.Prefix("out/")), Is.EqualTo(new[] { "out/1/in/1=v", "out/2/in/2=v" }));
    }

    // A region can belong to several snippets, and a snippet can have several regions of a file: its usings, and what is shown of a method.
    private static Dictionary<string, string> ReadSnippets()
    {
        const string Begin = "// snippet: ", End = "// end";
        Dictionary<string, string> snippets = [];
        foreach (string path in Directory.GetDirectories(Path.Combine(s_root, "samples")).SelectMany(
            static folder => Directory.GetFiles(folder, "*.cs")))
        {
            string[]? names = null;
            int indent = 0;
            List<string> body = [];
            foreach (string line in File.ReadAllLines(path))
            {
                string text = line.Trim();
                if (text.StartsWith(Begin, StringComparison.Ordinal))
                {
                    (names, indent) = (text[Begin.Length..].Split(' '), line.IndexOf('/', StringComparison.Ordinal));
                    body.Clear();
                }
                else if (text == End && names is not null)
                {
                    foreach (string name in names)
                        snippets[name] = snippets.TryGetValue(name, out string? before)
                            ? before + (IsUsing(before.Split('\n')[^1]) && IsUsing(body[0]) ? "\n" : "\n\n") + string.Join('\n', body)
                            : string.Join('\n', body);
                    names = null;
                }
                else if (names is not null)
                {
                    body.Add(line.Length > indent ? line[indent..] : "");
                }
            }
        }

        return snippets;

        static bool IsUsing(string line) => line.StartsWith("using ", StringComparison.Ordinal);
    }
}
