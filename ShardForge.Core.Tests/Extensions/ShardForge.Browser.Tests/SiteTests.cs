using System.Net;
using System.Text.RegularExpressions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.FileProviders;
using Microsoft.Extensions.Logging;
using Microsoft.Playwright;

namespace ShardForge.Tests.Browser;

/// <summary>Reads the site that .ci/site has built into the folder <c>SHARDFORGE_SITE</c>, served below a path as web hosts do.</summary>
[Category("Site")]
public sealed partial class SiteTests
{
    private readonly Dictionary<string, string> _pages = new(StringComparer.Ordinal);
    private string _folder = "";
    private Uri _root = null!;
    private WebApplication? _server;
    private ConsoleBrowser? _browser;

    private IPage Page => _browser!.Page;

    [OneTimeSetUp]
    public async Task ServeAsync()
    {
        _folder = Path.GetFullPath(
            Environment.GetEnvironmentVariable("SHARDFORGE_SITE") ?? throw new IgnoreException("SHARDFORGE_SITE is not set."));
        foreach (string path in Directory.EnumerateFiles(_folder, "*.html", SearchOption.AllDirectories))
            _pages[Path.GetRelativePath(_folder, path)] = await File.ReadAllTextAsync(path);
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        _server = builder.Build();
        _server.UseFileServer(new FileServerOptions { FileProvider = new PhysicalFileProvider(_folder), RequestPath = "/manual" });
        await _server.StartAsync();
        _root = new Uri($"{_server.Urls.Single()}/manual/");
        _browser = await ConsoleBrowser.OpenAsync(_root);
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        if (_browser is not null)
            await _browser.DisposeAsync();
        if (_server is not null)
            await _server.DisposeAsync();
    }

    [SetUp]
    public Task UseWideWindowAsync() => Page.SetViewportSizeAsync(1280, 800);

    [TearDown]
    public void CheckThatNothingFailedOrCameFromAnotherHost()
    {
        string[] faults = [.. _browser!.Faults];
        _browser.Faults.Clear();
        Assert.That(faults, Is.Empty);
    }

    [Test]
    public void Every_link_leads_to_a_file_and_an_anchor_of_the_site_and_only_hyperlinks_leave_it()
    {
        List<string> broken = [];
        foreach ((string page, string html) in _pages)
        {
            foreach (GroupCollection link in Link().Matches(html).Select(static match => match.Groups))
            {
                Uri target = new(new Uri(_root, page), WebUtility.HtmlDecode(link["target"].Value));
                if (_root.IsBaseOf(target) ? !Exists(target) : link["tag"].Value != "a" || target.Authority == _root.Authority)
                    broken.Add($"{page}: {link["target"].Value}");
            }
        }

        Assert.That(_pages, Has.Count.GreaterThan(300));
        Assert.That(broken, Is.Empty, string.Join('\n', broken));
    }

    [Test]
    public void No_text_was_taken_for_a_formula_or_left_as_a_reference() =>
        Assert.That(_pages.Where(static page => Misread().IsMatch(page.Value)).Select(static page => page.Key), Is.Empty);

    [TestCase("existing application", "docs/existing-application.html")]
    [TestCase("replace a dead machine", "docs/clusters.html")]
    [TestCase("go back to yesterday", "docs/restore.html")]
    [TestCase("move a live database from PostgreSQL", "docs/follow.html")]
    [TestCase("turn on encryption", "docs/encryption.html")]
    [TestCase("ShardForge:SocketDirectory", "docs/existing-application.html")]
    [TestCase("node.replace-after", "docs/clusters.html")]
    [TestCase("40003", "docs/reference/exceptions.html")]
    [TestCase("ShardForgeConfig", "api/ShardForge.ShardForgeConfig.html")]
    [TestCase("RunInTransactionAsync", "docs/transactions.html")]
    public async Task A_search_has_the_page_among_its_first_three_results(string query, string page)
    {
        await OpenAsync("docs/internals/glossary.html");
        string[] found = await SearchAsync(query);
        Assert.That(found.Take(3), Does.Contain(page), string.Join('\n', found));
    }

    [Test]
    public async Task Every_diagram_is_drawn()
    {
        KeyValuePair<string, string>[] pages = [.. _pages.Where(static page => Diagram().IsMatch(page.Value))];
        Assert.That(pages, Is.Not.Empty);
        foreach ((string page, string html) in pages)
        {
            await OpenAsync(page);
            Assert.That(await Page.Locator("pre.mermaid > svg:not([aria-roledescription=error])").CountAsync(),
                Is.EqualTo(Diagram().Count(html)), page);
        }
    }

    [Test]
    public async Task The_navigation_leads_to_a_guide_and_to_the_comments_of_a_method()
    {
        await OpenAsync("index.html");
        await Page.Locator("#toc").GetByText("Get started").ClickAsync();
        await Page.Locator("#toc").GetByText("Concepts").ClickAsync();
        await _browser!.SeeAsync("pre.mermaid > svg");
        await OpenAsync("docs/concepts.html");
        await Page.Locator("#navbar").GetByText("API").ClickAsync();
        await Page.Locator("article").GetByRole(AriaRole.Link, new() { Name = "ShardForgeCluster", Exact = true }).First.ClickAsync();
        await _browser.SeeAsync("article .summary", "Waits until this node serves");
    }

    [Test]
    public async Task The_files_of_a_sample_can_be_read()
    {
        await OpenAsync("samples/README.html");
        await Page.Locator("article").GetByRole(AriaRole.Link, new() { Name = "Shop", Exact = true }).ClickAsync();
        await Page.Locator("article").GetByRole(AriaRole.Link, new() { Name = "kubernetes.yaml" }).ClickAsync();
        await _browser!.SeeAsync("pre", "kind: StatefulSet");
    }

    [Test]
    public async Task A_phone_can_navigate_and_search_and_no_page_is_wider_than_its_screen()
    {
        await Page.SetViewportSizeAsync(390, 760);
        foreach (string page in new[]
        {
            "index.html", "docs/concepts.html", "docs/reference/settings.html", "docs/command-line.html", "samples/Shop/Program.cs.html",
            "api/ShardForge.Hosting.ShardForgeHealthChecksBuilderExtensions.html", "docs/restore.html",
        })
        {
            await OpenAsync(page);
            Assert.That(await Page.EvaluateAsync<int>("document.documentElement.scrollWidth"), Is.LessThanOrEqualTo(390), page);
        }

        await Page.GetByLabel("Show table of contents").ClickAsync();
        await Page.Locator("#toc").GetByText("Backup", new() { Exact = true }).ClickAsync();
        await _browser!.SeeAsync("h2", "Scheduled backups");
        await OpenAsync("docs/backup.html");
        await Page.GetByLabel("Toggle navigation").ClickAsync();
        Assert.That(await SearchAsync("vector search"), Has.ItemAt(0).EqualTo("docs/vector-search.html"));
    }

    private bool Exists(Uri target)
    {
        string file = Uri.UnescapeDataString(target.AbsolutePath[_root.AbsolutePath.Length..]);
        return target.Fragment.Length <= 1 ? File.Exists(Path.Combine(_folder, file))
            : _pages.TryGetValue(file, out string? html)
                && html.Contains($" id=\"{Uri.UnescapeDataString(target.Fragment[1..])}\"", StringComparison.Ordinal);
    }

    private async Task OpenAsync(string page)
    {
        await Page.GotoAsync(new Uri(_root, page).ToString());
        await Page.WaitForFunctionAsync("() => window.docfx?.ready && window.docfx.searchReady");
    }

    private async Task<string[]> SearchAsync(string query)
    {
        await Page.Locator("#search-query").FillAsync(query);
        await _browser!.SeeAsync(".search-list", query);
        string[] links = await Page.Locator(".item-title a").EvaluateAllAsync<string[]>("links => links.map(link => link.pathname)");
        return [.. links.Select(link => link[_root.AbsolutePath.Length..])];
    }

    [GeneratedRegex("""<(?<tag>\w+)\b[^<>]*? (?:href|src)="(?<target>[^"]+)" ?""")]
    private static partial Regex Link();

    [GeneratedRegex("""class="math"|<xref |<inheritdoc""")]
    private static partial Regex Misread();

    [GeneratedRegex("""<code class="lang-mermaid">""")]
    private static partial Regex Diagram();
}
