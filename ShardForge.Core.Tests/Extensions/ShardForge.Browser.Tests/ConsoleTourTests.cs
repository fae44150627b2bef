using System.Net;
using Microsoft.Playwright;
using Npgsql;
using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.WebConsole;
using ShardForge.WebConsole;

namespace ShardForge.Tests.Browser;

/// <summary>Goes through every page and action of the console of a three-node cluster, while a node dies and returns.</summary>
public sealed class ConsoleTourTests
{
    private const string Markup = "<img src=x onerror=alert(1)>";

    private static readonly (string Title, string? Tab)[] s_views =
    [
        ("Overview", null), ("Nodes", null), ("Shards", null), ("Metrics", "SQL"), ("Metrics", "Transactions"), ("Metrics", "Raft"),
        ("Metrics", "Storage"), ("Metrics", "Process"), ("SQL activity", "Statements"), ("SQL activity", "Sessions"),
        ("SQL activity", "Slow statements"), ("Data", "Tables"), ("Data", "Keys"), ("Data", "SQL editor"),
        ("Tasks and backups", null), ("Tasks and backups", "Events"), ("Settings", null),
    ];

    private ShardForgeTestCluster _cluster = null!;
    private ConsoleBrowser _browser = null!;
    private string _backups = "";

    private IPage Page => _browser.Page;

    [SetUp]
    public void CreateFolder() => _backups = Directory.CreateTempSubdirectory("shardforge-").FullName;

    [TearDown]
    public void DeleteFolder() => Directory.Delete(_backups, recursive: true);

    [Test]
    public async Task Every_page_and_action_works_while_a_node_dies_and_returns()
    {
        await using ShardForgeTestCluster cluster = _cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            ShardCount = 3,
            ElectionTimeout = TimeSpan.FromSeconds(3),
            OperationTimeout = TimeSpan.FromMinutes(1),
            ReadyTimeout = TimeSpan.FromMinutes(2),
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
            BackupStores = new Dictionary<string, BackupStoreOptions> { ["nas"] = new() { Folder = _backups } },
        });
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await cluster[0].PutAsync($"key {Markup}", $"value {Markup}");
        await ConsoleHost.RunAsync(cluster[0], $"""
            create table "{Markup}" (id int primary key, "c{Markup}" text); insert into "{Markup}" values (1, 'cell {Markup}')
            """);
        await using ConsoleHost host = await ConsoleHost.StartAsync(cluster[0],
            new ShardForgeConsoleOptions { AllowActions = true, ShowData = true, SqlRole = static _ => "shardforge" });
        await using ConsoleBrowser browser = _browser = await ConsoleBrowser.OpenAsync(host.Root);

        Func<Task>[] steps =
        [
            NavigateByKeyboardAsync, BrowseDataAsync, UseEditorAsync, EndBlockedSessionsAsync, BackUpAsync, WatchGraphsAsync,
            MoveShardsAsync, () => VisitAllAsync(1280, ColorScheme.Light), LoseNodeAsync, RemoveNodeAsync,
        ];
        foreach (Func<Task> step in steps)
        {
            await step();
            Assert.That(browser.Faults, Is.Empty, step.Method.Name);
        }
    }

    private async Task NavigateByKeyboardAsync()
    {
        await _browser.SeeAsync(".verdict h2");
        await _browser.SeeAsync("#who", ConsoleHost.User);

        // The skip button, the logo and the overview come before the link to the nodes.
        for (int i = 0; i < 4; i++)
            await Page.Keyboard.PressAsync("Tab");
        await Page.Keyboard.PressAsync("Enter");
        await _browser.SeeAsync("h1", "Nodes");

        // A refresh, which shows in the uptime, leaves the focus where it is. One that gets no answer in time replaces the table.
        const string Uptime = "document.querySelector('td[data-label=Uptime]')?.textContent ?? ''", Button = "Drain node node-2";
        string? focused = null;
        for (int attempt = 0; attempt < 5 && focused != Button; attempt++)
        {
            await Page.GetByLabel(Button).FocusAsync();
            await Page.WaitForFunctionAsync($"before => ({Uptime}) !== before", await Page.EvaluateAsync<string>(Uptime));
            focused = await Page.EvaluateAsync<string?>("document.activeElement.ariaLabel");
        }

        Assert.That(focused, Is.EqualTo(Button));
    }

    private async Task BrowseDataAsync()
    {
        await _browser.GoAsync("Data", "Keys");
        await _browser.SeeAsync("tr", $"value {Markup}");
        await _browser.GoAsync("Data");
        await Page.GetByRole(AriaRole.Link, new() { Name = Markup }).ClickAsync();
        await _browser.SeeAsync("pre", $"\"c{Markup}\" text");
        await Page.GetByText("Query this table").ClickAsync();
    }

    private async Task UseEditorAsync()
    {
        await Page.Locator("textarea").PressAsync("Control+Enter");
        await _browser.SeeAsync("td", $"cell {Markup}");
        await Page.GetByText("Explain analyze").ClickAsync();
        await _browser.SeeAsync(".plan", "Execution Time");
        await RunAsync($"select \"x{Markup}\"");
        await _browser.SeeAsync("[role=alert]", $"column \"x{Markup}\" does not exist");
        await RunAsync($"insert into \"{Markup}\" values (2)");
        await _browser.SeeAsync("dialog", "is committed");
        Assert.That(await ConsoleHost.RunAsync(_cluster[0], $"select count(*) from \"{Markup}\""), Is.EqualTo("1"));
        await Page.GetByText("Run and commit").ClickAsync();
        await _browser.SeeAsync(".note.good", "INSERT 0 1");

        async Task RunAsync(string text)
        {
            await Page.Locator("textarea").FillAsync(text);
            await Page.GetByRole(AriaRole.Button, new() { Name = "Run", Exact = true }).ClickAsync();
        }
    }

    private async Task EndBlockedSessionsAsync()
    {
        await using NpgsqlConnection holder = await ConnectAsync(1), waiter = await ConnectAsync(2);
        await using NpgsqlCommand hold = new("select pg_advisory_lock(1)", holder);
        await using NpgsqlCommand wait = new($"{hold.CommandText} as \"{Markup}\"", waiter);
        (int holderId, int waiterId) = (holder.ProcessID, waiter.ProcessID);
        await hold.ExecuteNonQueryAsync();
        Task waiting = wait.ExecuteNonQueryAsync();
        await _browser.GoAsync("Overview");
        await _browser.SeeAsync(".problem", $"Session {waiterId} waits for session {holderId}");
        await Page.GetByText("terminate its session").ClickAsync();
        await _browser.SeeAsync("[aria-label=Waits] tr:has(.branch i)", Markup);

        await _browser.ActUntilAsync($"Cancel the statement of session {waiterId}", waiting);
        Assert.That((await Assert.ThrowsAsync<PostgresException>(() => waiting))!.SqlState, Is.EqualTo("57014"));
        Task granted = wait.ExecuteNonQueryAsync();
        await _browser.ActUntilAsync($"Terminate session {holderId}", granted);
        await granted;
        await _browser.GoAsync("Overview");
        await _browser.SeeAsync(".problem", "slow in the last ten minutes");
        await _browser.GoAsync("SQL activity", "Slow statements");
        await _browser.SeeAsync("tr", Markup);
        await _browser.GoAsync("SQL activity", "Statements");
        await Page.GetByLabel("Filter").FillAsync("insert into");
        await _browser.MissAsync("tr", "pg_advisory_lock");
        await _browser.SeeAsync("tr", Markup);
    }

    private async Task BackUpAsync()
    {
        await _browser.GoAsync("Settings");
        await _browser.ActAsync("Change backup.store", "nas");
        await _browser.GoAsync("Tasks and backups");
        await _browser.ActAsync("Back up now");
        await _browser.SeeAsync(".note", "Can be restored");

        StalledStore store = new(new FolderObjectStore(Path.Combine(_backups, "stalled")));
        Task stalled = _cluster[1].Admin.BackupAsync(store, new BackupOptions { Chain = "stalled" });
        await _browser.ActUntilAsync("Cancel the backup on node-2", stalled);
        await Assert.CatchAsync<ShardForgeException>(() => stalled);
        await _browser.SeeAsync("[aria-label=Tasks] tr", "Cancelled");
    }

    private async Task WatchGraphsAsync()
    {
        await _browser.GoAsync("Metrics", "Raft");
        await _browser.SeeAsync(".legend", "node-3");
        await Page.Locator(".chart .c2 .line[d*=L]").First.WaitForAsync(new() { State = WaitForSelectorState.Attached });
        await Page.Locator(".plot").First.PressAsync("ArrowLeft");
        await Page.Locator(".cursor").Last.WaitForAsync(new() { State = WaitForSelectorState.Attached });
        await Page.GetByText("1 hour").ClickAsync();
        await _browser.SeeAsync(".switch [aria-current]", "1 hour");
        await Page.Locator(".switch").GetByText("Cluster").ClickAsync();
        await _browser.SeeAsync(".legend", "Slowest replica");
    }

    private async Task MoveShardsAsync()
    {
        await _browser.GoAsync("Shards");
        Assert.That((await _browser.ActAsync("Move the leader of shard 1")).Result, Does.EndWith("leads shard 1."));
        await _browser.SeeAsync("[aria-label=Databases] tr", "Colocated");
        Assert.That((await _browser.ActAsync("Split shard 2")).Preview, Does.StartWith("Shard 2 would keep the slots"));
        await _browser.SeeAsync("tbody tr:nth-child(4)");
        await Page.Locator(".switch").GetByText("Load").ClickAsync();
        await _browser.SeeAsync(".lane-name", "Operations");

        await _browser.GoAsync("Nodes");
        await _browser.ActAsync("Drain node node-2");
        await _browser.SeeAsync("tr[data-key=node-2]", "Drained");
        await _browser.ActAsync("Undrain node node-2");
        await _browser.SeeAsync("tr[data-key=node-2]", "Live");
    }

    private async Task LoseNodeAsync()
    {
        await _cluster.KillAsync(2);
        await _browser.SeeAsync("#summary:is(.warn, .bad)");
        await _browser.GoAsync("Overview");
        await _browser.SeeAsync(".problem:has(.badge:is(.warn, .bad))", "node-3");
        await _browser.SeeAsync(".note", "cover 2 of 3 nodes");
        await _browser.GoAsync("Shards");
        await _browser.SeeAsync(".badge", "node-3 is down");
        await _browser.GoAsync("Settings");
        Assert.That((await _browser.ActAsync("Change history.window", "2h")).Result, Is.EqualTo("history.window is 02:00:00."));
        await _browser.SeeAsync("tr[data-key='history.window']", "On 2 of 3 nodes");
        await VisitAllAsync(390, ColorScheme.Dark);

        await _cluster.RestartAsync(2);
        await _browser.SeeAsync("tr[data-key='history.window']", "On 3 of 3 nodes");
        await _browser.ActAsync("Reset history.window");
        await _browser.SeeAsync("[aria-label=Changes] tr", ConsoleHost.User);
        await _browser.GoAsync("Overview");
        await _browser.SeeAsync(".verdict", "3 of 3 nodes");
    }

    private async Task RemoveNodeAsync()
    {
        await Page.SetViewportSizeAsync(1280, 800);
        await _browser.GoAsync("Nodes");
        Assert.That((await _browser.ActAsync("Remove node node-3")).Preview, Does.Contain("can return only as a new node"));
        await _browser.MissAsync("tr[data-key=node-3]");
        await _browser.GoAsync("Tasks and backups", "Events");
        await Page.GetByRole(AriaRole.Button, new() { Name = "Kind" }).ClickAsync();
        await _browser.SeeAsync("tr:has-text('remove node node-3')", ConsoleHost.User);
    }

    private async Task VisitAllAsync(int width, ColorScheme colors)
    {
        await Page.SetViewportSizeAsync(width, 800);
        await Page.EmulateMediaAsync(new() { ColorScheme = colors });
        foreach ((string title, string? tab) in s_views)
        {
            await _browser.GoAsync(title, tab);
            string where = $"{title} {tab} at {width} pixels";
            Assert.That(await Page.Locator("main img").CountAsync(), Is.Zero, where);
            Assert.That(await Page.EvaluateAsync<int>("document.documentElement.scrollWidth"), Is.LessThanOrEqualTo(width), where);
            Assert.That(await Page.Locator("main").InnerTextAsync(), Does.Not.Match(@"\bundefined\b|\bNaN\b|\[object"), where);
        }
    }

    private async Task<NpgsqlConnection> ConnectAsync(int node)
    {
        NpgsqlConnection connection = new($"Host=127.0.0.1;Port={((IPEndPoint)_cluster[node].PostgresEndPoint!).Port};Username=shardforge;"
            + $"Database=postgres;Pooling=false;Timeout=150;Command Timeout=400;GSS Encryption Mode=Disable;Application Name='{Markup}'");
        await connection.OpenAsync();
        return connection;
    }

    /// <summary>A store whose uploads never end.</summary>
    private sealed class StalledStore(IObjectStore inner) : IObjectStore
    {
        public Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default) =>
            Task.Delay(Timeout.Infinite, cancellationToken);

        public Task<Stream> OpenReadAsync(
            string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default) =>
            inner.OpenReadAsync(name, offset, length, cancellationToken);

        public IAsyncEnumerable<StoredObject> ListAsync(string prefix = "", CancellationToken cancellationToken = default) =>
            inner.ListAsync(prefix, cancellationToken);

        public Task DeleteAsync(string name, CancellationToken cancellationToken = default) => inner.DeleteAsync(name, cancellationToken);
    }
}
