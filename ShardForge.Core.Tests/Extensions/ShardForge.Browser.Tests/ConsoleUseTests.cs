using System.Net;
using Microsoft.Playwright;
using Npgsql;
using ShardForge.Sql;
using ShardForge.Tests.WebConsole;
using ShardForge.WebConsole;

namespace ShardForge.Tests.Browser;

/// <summary>Uses the console of one node with a mouse, a keyboard and a phone.</summary>
public sealed class ConsoleUseTests
{
    private ShardForgeCluster _node = null!;
    private ConsoleHost _host = null!;
    private ConsoleBrowser _browser = null!;

    private IPage Page => _browser.Page;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new()
        {
            Durable = false,
            ShardCount = 2,
            OperationTimeout = TimeSpan.FromMinutes(2),
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
        });
        _host = await ConsoleHost.StartAsync(
            _node, new ShardForgeConsoleOptions { AllowActions = true, ShowData = true, SqlRole = static _ => "shardforge" });
        _browser = await ConsoleBrowser.OpenAsync(_host.Root);
    }

    [TearDown]
    public async Task CloseAsync()
    {
        string[] faults = [.. _browser.Faults];
        await _browser.DisposeAsync();
        await _host.DisposeAsync();
        await _node.DisposeAsync();
        Assert.That(faults, Is.Empty);
    }

    [Test]
    public async Task The_chosen_database_holds_for_the_tables_and_the_editor()
    {
        await ConsoleHost.RunAsync(_node, "create database shop");
        await using NpgsqlConnection shop = await ConnectAsync("shop");
        await using NpgsqlCommand create = new("""
            create table items (id int primary key) partition by range (id); create table all_items partition of items default;
            insert into items values (42)
            """, shop);
        await create.ExecuteNonQueryAsync();
        await _browser.GoAsync("Data");
        await _browser.SeeAsync(".empty", "no tables");
        await Page.GetByLabel("Database").SelectOptionAsync("shop");
        await Page.GetByRole(AriaRole.Link, new() { Name = "items", Exact = true }).ClickAsync();
        await _browser.SeeAsync("pre", "PARTITION BY RANGE (id)");
        await Page.GetByText("Query this table").ClickAsync();
        await Page.Locator("textarea").PressAsync("Control+Enter");
        await _browser.SeeAsync("td", "42");
        Assert.That(await Page.GetByLabel("Database").InputValueAsync(), Is.EqualTo("shop"));

        await _browser.GoAsync("SQL activity", "Sessions");
        await _browser.SeeAsync("td", "shardforge in shop");
        await _browser.GoAsync("Tasks and backups", "Events");
        await _browser.SeeAsync("tr:has-text('create table items') td[data-label=Database]", "shop");
    }

    [Test]
    public async Task An_empty_default_database_links_to_the_others()
    {
        await ConsoleHost.RunAsync(_node, "create database shop");
        await _browser.GoAsync("Data");
        await _browser.SeeAsync(".empty", "Open shop.");
        await Page.Locator(".empty a").ClickAsync();
        await _browser.SeeAsync(".empty", "The database has no tables.");
        Assert.That(await Page.GetByLabel("Database").InputValueAsync(), Is.EqualTo("shop"));
    }

    [Test]
    public async Task The_overview_counts_more_slow_statements_than_are_kept()
    {
        await ConsoleHost.RunAsync(_node, $"set log_min_duration_statement = 0; {string.Concat(Enumerable.Repeat("select 1;", 1_500))}");
        await _browser.SeeAsync(".problem", "1,50");
    }

    [Test]
    public async Task Terminate_is_in_sight_at_1280_pixels()
    {
        await Page.SetViewportSizeAsync(1280, 800);
        await using NpgsqlConnection holder = await ConnectAsync(), waiter = await ConnectAsync();
        await using NpgsqlCommand hold = new("select pg_advisory_lock(1)", holder), wait = new(hold.CommandText, waiter);
        await hold.ExecuteNonQueryAsync();
        Task waiting = wait.ExecuteNonQueryAsync();
        await _browser.GoAsync("SQL activity", "Sessions");
        await _browser.SeeAsync("[aria-label=Waits] button", "Cancel query");
        Assert.That(await Page.Locator("td.actions button").EvaluateAllAsync<int>(
            "all => all.filter(each => each.getBoundingClientRect().right > each.closest('.scroll').getBoundingClientRect().right).length"),
            Is.Zero);
        await holder.CloseAsync();
        await waiting;
    }

    [Test]
    public async Task Every_tab_is_in_sight_on_a_phone()
    {
        await Page.SetViewportSizeAsync(320, 640);
        await _browser.GoAsync("Metrics");
        Assert.That(await Page.Locator(".tabs a").EvaluateAllAsync<double[]>("all => all.map(each => each.getBoundingClientRect().right)"),
            Is.Not.Empty.And.All.LessThanOrEqualTo(320));
    }

    [Test]
    public async Task The_focus_stays_near_a_button_that_its_action_has_removed()
    {
        await _node.Settings.SetAsync("history.window", "2h");
        await _browser.GoAsync("Settings");
        await _browser.ActAsync("Reset history.window");
        await _browser.MissAsync("button[aria-label='Reset history.window']");
        await _browser.SeeAsync(".scroll[aria-label=Settings]:focus");
    }

    [Test]
    public async Task The_second_half_of_a_double_click_leaves_the_result_open()
    {
        await _node.Settings.SetAsync("history.window", "2h");
        await _browser.GoAsync("Settings");
        await Page.GetByLabel("Reset history.window").ClickAsync();
        await Page.Locator("dialog .primary:enabled").ClickAsync();
        await _browser.SeeAsync("dialog .note.good");
        await Page.Locator("dialog button").HoverAsync();
        await Page.Mouse.DownAsync(new() { ClickCount = 2 });
        await Page.Mouse.UpAsync(new() { ClickCount = 2 });
        Assert.That(await Page.Locator("dialog[open] .note.good").IsVisibleAsync());
    }

    [Test]
    public async Task A_value_that_is_cut_says_so()
    {
        await _browser.GoAsync("Data", "SQL editor");
        await Page.Locator("textarea").FillAsync("select repeat('x', 5000)");
        await Page.Locator("textarea").PressAsync("Control+Enter");
        await _browser.SeeAsync("td", "[cut after 2000 characters]");
    }

    [Test]
    public async Task An_unknown_backup_store_cannot_be_confirmed()
    {
        await _browser.GoAsync("Settings");
        await Page.GetByLabel("Change backup.store").ClickAsync();
        await Page.Locator("dialog input").FillAsync("typo");
        await _browser.SeeAsync("dialog .note.bad", "backup store named 'typo'");
        Assert.That(await Page.Locator("dialog .primary").IsDisabledAsync());
    }

    private async Task<NpgsqlConnection> ConnectAsync(string database = "postgres")
    {
        NpgsqlConnection connection = new($"Host=127.0.0.1;Port={((IPEndPoint)_node.PostgresEndPoint!).Port};Username=shardforge;"
            + $"Database={database};Pooling=false;Timeout=150;Command Timeout=400;GSS Encryption Mode=Disable;"
            + "Application Name=Contoso.Warehouse.Fulfilment.Worker.Production");
        await connection.OpenAsync();
        return connection;
    }
}
