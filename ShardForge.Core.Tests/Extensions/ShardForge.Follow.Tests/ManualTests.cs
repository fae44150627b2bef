using System.Text.RegularExpressions;

namespace ShardForge.Tests.Follow;

/// <summary>Runs the example of docs/follow.md, which is copied beside the tests.</summary>
public sealed partial class ManualTests() : FollowTest("18", Servers.Node)
{
    [Test]
    public async Task The_page_shows_what_its_example_prints()
    {
        await Source.RunAsync("""
            create table orders (id serial primary key, product text);
            insert into orders (product) select 'tea' from generate_series(1, 1000)
            """);
        await Target.RunAsync("do $$ begin create role bench; exception when duplicate_object then end $$");
        string page = await File.ReadAllTextAsync(Path.Combine(AppContext.BaseDirectory, "follow.md"));
        string[] calls = Example().Match(page).Groups["shown"].Value.Split("$ shardforge follow", StringSplitOptions.RemoveEmptyEntries);
        Assert.That(calls, Is.Not.Empty);
        using IDisposable all = Assert.EnterMultipleScope();
        foreach (string[] call in calls.Select(static call => call.Split('\n', 2)))
        {
            await using ToolProcess tool = ToolProcess.Follow(Source, Target, call[0].Split(' ', StringSplitOptions.RemoveEmptyEntries));
            Assert.That(await tool.WaitForExitAsync(), Is.Zero, tool.Output);
            Assert.That(Comparable(tool.Output), Is.EquivalentTo(Comparable(call[1])), $"follow{call[0]} prints:\n{tool.Output}");
        }
    }

    // The standard output and error are read apart, so their lines come in any order.
    private static string[] Comparable(string output) => Numbers().Replace(output, "0").Split('\n', StringSplitOptions.RemoveEmptyEntries);

    [GeneratedRegex("<!-- follow -->\n```console\n(?<shown>.*?)```", RegexOptions.Singleline)]
    private static partial Regex Example();

    // Slots and schemas have random hexadecimal names.
    [GeneratedRegex("[0-9a-f]{12}|[0-9][0-9A-F/.,]*")]
    private static partial Regex Numbers();
}
