using System.IO.Compression;
using System.Net.NetworkInformation;
using System.Text.RegularExpressions;

namespace ShardForge.Tests.Newcomer;

/// <summary>
/// Does what the README and the tutorials say, as a new user who has the SDK and the files of a release. The commands and the programs are
/// read from the release's own site, and must print what it shows. <c>SHARDFORGE_RELEASE</c> names the folder that .ci/release has filled.
/// </summary>
public sealed partial class FirstHourTests
{
    private DirectoryInfo? _home;
    private string _site = "";
    private int _ports;
    private Terminal _terminal = null!;

    [OneTimeSetUp]
    public async Task InstallAsync()
    {
        string release = Environment.GetEnvironmentVariable("SHARDFORGE_RELEASE")
            ?? throw new IgnoreException("SHARDFORGE_RELEASE is not set.");
        _home = Directory.CreateTempSubdirectory("shardforge-newcomer-");
        Directory.CreateSymbolicLink(Path.Combine(_home.FullName, "shardforge-release"), Path.GetFullPath(release));
        string manual = Directory.GetFiles(release, "*-manual.zip").Single();
        await ZipFile.ExtractToDirectoryAsync(manual, _home.FullName);
        _site = Path.Combine(_home.FullName, Path.GetFileNameWithoutExtension(manual));
        await using Terminal terminal = _terminal = new Terminal(_home.FullName);
        await FollowAsync(Read("docs/installing", "from-a-release"));
    }

    [OneTimeTearDown]
    public void DeleteHome() => _home?.Delete(recursive: true);

    [SetUp]
    public async Task OpenTerminalAsync()
    {
        // The ten ports that begin with these digits take the place of the pages' ports.
        HashSet<int> taken =
            [.. IPGlobalProperties.GetIPGlobalProperties().GetActiveTcpListeners().Select(static listener => listener.Port / 10)];
        do
            _ports = Random.Shared.Next(1000, 1900);
        while (taken.Contains(_ports) || taken.Contains(_ports + 1));
        _terminal = new Terminal(_home!.FullName);
        await _terminal.RunAsync("cd \"$(mktemp -d -p ~)\"");
    }

    [TearDown]
    public async Task CloseTerminalAsync()
    {
        if (TestContext.CurrentContext.Result.FailCount > 0)
        {
            foreach (string log in Directory.EnumerateFiles(_home!.FullName, "*.log", SearchOption.AllDirectories)
                .Where(static path => Path.GetFileName(Path.GetDirectoryName(path)) is "Notes" or "hello"))
            {
                await TestContext.Out.WriteLineAsync($"{log}:\n{string.Join('\n', (await File.ReadAllLinesAsync(log)).TakeLast(30))}");
            }
        }

        await _terminal.DisposeAsync();
    }

    [Test]
    public async Task The_template_runs_under_Aspire_with_a_login_and_a_message_that_survive_a_kill()
    {
        await CreateFromTemplateAsync();
        await FollowAsync(Read("docs/template").Where(static block => char.IsAsciiDigit(block.Section[0])).Skip(1));
    }

    [Test]
    public async Task The_tools_of_Entity_Framework_Core_work_beside_the_running_service_of_the_template()
    {
        await CreateFromTemplateAsync();
        List<Block> blocks = Read("docs/template", "changing-the-model");
        await _terminal.RunAsync($$"""
            dotnet run --project Notes --no-build > single.log 2>&1 &
            until curl -fs http://127.0.0.1:{{_ports}}0/notes; do sleep 1; done
            sed -i 's/public int Id.*/&\n    public int Likes { get; set; }/' Notes/AppDb.cs
            """);
        await FollowAsync(blocks.Take(1));
        Assert.That(await _terminal.RunAsync(blocks[1].Text), Does.Contain("Successfully dropped database 'app'"));
        Assert.That(await _terminal.RunAsync("cat Scaffolded/Note.cs"), Does.Contain("int Likes"));
        await _terminal.RunAsync("dotnet ef database update --project Notes --no-build");
        Assert.That(
            await _terminal.RunAsync($"curl -fs --retry 9 --retry-all-errors http://127.0.0.1:{_ports}0/notes/count"), Is.EqualTo("0"));
    }

    [Test]
    public async Task Without_its_node_the_template_creates_its_database_on_a_server()
    {
        await FollowAsync(Read("docs/installing", "install-the-command-line-tool").Take(1));
        await CreateFromTemplateAsync();
        await _terminal.RunAsync($"""
            shardforge serve --data served --trust-local --postgres 127.0.0.1:{_ports}5 --http 127.0.0.1:0 > serve.log 2>&1 &
            until grep -q Console: serve.log; do sleep 1; done
            dotnet run --project Notes --no-build -- --ShardForge:Enabled=false \
                "--ConnectionStrings:app=Host=127.0.0.1;Port={_ports}5;Username=shardforge;Database=app" > single.log 2>&1 &
            while kill -0 $! && ! curl -fs http://127.0.0.1:{_ports}0/ready; do sleep 1; done
            """);
        Assert.That(await _terminal.RunAsync($"curl -fs http://127.0.0.1:{_ports}0/notes"), Is.EqualTo("[]"));
        Assert.That(
            await _terminal.RunAsync("shardforge sql --data served --database app 'select count(*) from \"Notes\"'"), Is.EqualTo("0\n"));
    }

    [Test]
    public async Task The_first_program_runs_and_grows_into_the_key_value_tutorial_and_its_tests()
    {
        await FollowAsync(Read("index", "in-an-application"));
        await FollowAsync(Read("docs/first-program"));
        await _terminal.SaveAsync("LostNodeTests.cs", Read("index", "in-a-unit-test").Single().Text);
        Assert.That(await _terminal.RunAsync("dotnet test"), Does.Match(@"Failed: +0, Passed: +2,"));
    }

    [Test]
    public async Task The_statements_of_the_SQL_tutorial_give_its_answers()
    {
        List<Block> blocks = Read("docs/sql-tutorial");
        await FollowAsync([.. Read("index", "in-an-application").Where(static block => block.Language == "bash"), blocks[0]]);
        await _terminal.RunAsync("""
            dotnet build
            sleep infinity | dotnet run --no-build > node.log 2>&1 &
            until grep -q Listening node.log; do sleep 1; done
            """);
        string psql = blocks[1].Text.TrimEnd(), printed = "";
        foreach (Block block in blocks.Skip(2))
        {
            if (block.Language == "sql")
            {
                // The last step reads the orders as they were two seconds earlier.
                if (block.Text.Contains("as of system time", StringComparison.Ordinal))
                    await Task.Delay(TimeSpan.FromSeconds(3));
                printed = await _terminal.RunAsync($"{psql} <<'SQL'\n{block.Text}SQL\n");
                continue;
            }

            // The page leaves out row counts and most command tags.
            string[] shown = Lines(block.Text);
            Assert.That(Lines(printed).Where(line => shown.Contains(line) || line.StartsWith("ERROR", StringComparison.Ordinal)
                || line.Contains('|', StringComparison.Ordinal)), Is.EqualTo(shown), printed);
        }
    }

    [Test]
    public async Task The_tutorial_of_Entity_Framework_Core_migrates_and_passes_its_test()
    {
        await FollowAsync(Read("docs/ef-core").Where(static block => char.IsAsciiDigit(block.Section[0])));
        Assert.That(await _terminal.RunAsync("dotnet test"), Does.Match(@"Failed: +0, Passed: +1,"));
    }

    [Test]
    public async Task A_service_on_three_copies_survives_a_kill_and_is_restored_from_its_backup()
    {
        await FollowAsync(Read("docs/installing", "install-the-command-line-tool").Take(1));
        await FollowAsync(Read("docs/three-copies"));
    }

    [Test]
    public async Task The_command_installs_as_a_tool_and_serves()
    {
        await FollowAsync(Read("docs/installing", "install-the-command-line-tool").Skip(1));
        Assert.That(
            await _terminal.RunAsync("~/.dotnet/tools/shardforge serve --data data --postgres 127.0.0.1:0 --http 127.0.0.1:0 --timeout 5"),
            Does.Contain("Console:"));
    }

    private async Task CreateFromTemplateAsync()
    {
        await _terminal.TryAsync("dotnet new uninstall ShardForge.Templates");
        Assert.That(await _terminal.RunAsync(Read("docs/template")[0].Text), Does.Match(@"Failed: +0, Passed: +1,"));
        await _terminal.RunAsync($"sed -i 's/127.0.0.1:808/127.0.0.1:{_ports}/' Notes/Properties/launchSettings.json");
    }

    private static string[] Lines(string text) => text.Split('\n', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);

    /// <summary>Reads the blocks of a page or of one of its sections, without those that need a clone.</summary>
    private List<Block> Read(string page, string? section = null)
    {
        string html = File.ReadAllText(Path.Combine(_site, $"{page}.html"))
            .Replace("127.0.0.1:808", $"127.0.0.1:{_ports}", StringComparison.Ordinal)
            .Replace("127.0.0.1:740", $"127.0.0.1:{_ports + 1}", StringComparison.Ordinal)
            .Replace("5440", $"{_ports}0", StringComparison.Ordinal);
        List<Block> blocks = [.. Block.Read(html).Where(block =>
            (section is null || block.Section == section) && !block.Text.Contains("../shardforge/", StringComparison.Ordinal))];
        Assert.That(blocks, Is.Not.Empty, $"{page} {section}");
        return blocks;
    }

    private async Task FollowAsync(IEnumerable<Block> blocks)
    {
        foreach (Block block in blocks)
        {
            await (block.Language switch
            {
                "bash" => _terminal.RunAsync(block.Text),
                "console" => CompareAsync(block.Text),
                _ => _terminal.SaveAsync(
                    block.FileName ?? throw new AssertionException($"The page names no file for:\n{block.Text}"), block.Text),
            });
        }
    }

    /// <summary>Runs the commands after the prompts. One for which the page shows an output must print that.</summary>
    private async Task CompareAsync(string session)
    {
        foreach (string call in $"\n{session}".Split("\n$ ", StringSplitOptions.RemoveEmptyEntries))
        {
            string[] lines = call.Split('\n', 2);
            (string command, string shown) = (lines[0], Comparable(lines.ElementAtOrDefault(1) ?? ""));
            if (shown.Length == 0)
            {
                await _terminal.RunAsync(command);
                continue;
            }

            // The status follows a change within seconds, and a user would ask again.
            int attempts = command.StartsWith("shardforge status", StringComparison.Ordinal) ? 60 : 1;
            string printed = (await _terminal.TryAsync(command)).Output;
            while (Comparable(printed) != shown && --attempts > 0)
                printed = (await _terminal.TryAsync($"sleep 1; {command}")).Output;
            Assert.That(Comparable(printed), Is.EqualTo(shown), $"{command}\n{printed}");
        }

        static string Comparable(string output) => Varying().Replace(output.Trim(), "*");
    }

    // The name of a backup is its time with a random suffix, and its number of keys includes the catalog's.
    [GeneratedRegex(@"\b20\d\d-?\d\d-?\d\dT\S+|(?<=\n)\d+(?= keys)")]
    private static partial Regex Varying();
}
