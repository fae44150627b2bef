using System.Collections.Concurrent;
using System.Diagnostics;
using Microsoft.Playwright;

namespace ShardForge.Tests.Browser;

/// <summary>A tab of the Chromium on the path that shows the console or the site, and collects everything that goes wrong in it.</summary>
internal sealed class ConsoleBrowser(IPlaywright playwright, IBrowser browser, IPage page) : IAsyncDisposable
{
    private const int LimitMilliseconds = 150_000;

    public IPage Page => page;

    /// <summary>Errors and warnings in the browser's log, uncaught exceptions, and requests to other servers.</summary>
    public ConcurrentQueue<string> Faults { get; } = new();

    public static async Task<ConsoleBrowser> OpenAsync(Uri root)
    {
        string chromium = (Environment.GetEnvironmentVariable("PATH") ?? "").Split(Path.PathSeparator)
            .Select(static folder => Path.Combine(folder, "chromium")).FirstOrDefault(File.Exists)
            ?? throw new InvalidOperationException("There is no chromium on the path. Run .ci/browser.");
        IPlaywright playwright = await Playwright.CreateAsync();
        IBrowser browser = await playwright.Chromium.LaunchAsync(new()
        {
            ExecutablePath = chromium,
            Args = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
        });
        IPage page = await browser.NewPageAsync();
        ConsoleBrowser opened = new(playwright, browser, page);
        page.SetDefaultTimeout(LimitMilliseconds);
        page.PageError += (_, error) => opened.Faults.Enqueue(error);
        page.Console += (_, message) =>
        {
            if (message.Type is "error" or "warning")
                opened.Faults.Enqueue($"{message.Text} at {message.Location}");
        };
        page.Request += (_, request) =>
        {
            if (!request.Url.StartsWith(root.ToString(), StringComparison.Ordinal))
                opened.Faults.Enqueue($"A request went to {request.Url}.");
        };
        await page.GotoAsync(root.ToString());
        return opened;
    }

    /// <summary>Opens a page by its link, and one of its tabs, and waits until every part has an answer.</summary>
    public async Task GoAsync(string title, string? tab = null)
    {
        await page.Locator("#pages a", new() { HasText = title }).ClickAsync();
        await page.WaitForFunctionAsync("() => !location.hash.includes('?')");
        await SeeAsync("h1", title);
        if (tab is not null)
        {
            await page.Locator(".tabs").GetByText(tab, new() { Exact = true }).ClickAsync();
            await SeeAsync(".tabs [aria-current]", tab);
        }

        await MissAsync("main [aria-busy]");
    }

    /// <summary>Waits until an element with the text is visible.</summary>
    public Task SeeAsync(string selector, string? text = null) =>
        WaitAsync(page.Locator(selector, new() { HasText = text }), WaitForSelectorState.Visible);

    /// <summary>Waits until no element has the text.</summary>
    public Task MissAsync(string selector, string? text = null) =>
        WaitAsync(page.Locator(selector, new() { HasText = text }), WaitForSelectorState.Detached);

    /// <summary>
    /// Previews an action and confirms it, by keyboard. Like a user, it tries again while the cluster refuses, as during an election.
    /// </summary>
    /// <param name="title">The start of the button's accessible name.</param>
    /// <param name="value">The text for the dialog's input, if it has one.</param>
    /// <returns>The preview and the result.</returns>
    public async Task<(string Preview, string Result)> ActAsync(string title, string? value = null)
    {
        for (long begun = Stopwatch.GetTimestamp(); ;)
        {
            await page.Locator(ButtonOf(title)).First.PressAsync("Enter");
            if (value is not null)
                await page.Locator("dialog input").FillAsync(value);
            (string preview, string result, bool isDone) = await ConfirmAsync();
            if (isDone)
                return (preview, result);
            Assert.That(Stopwatch.GetElapsedTime(begun).TotalMilliseconds, Is.LessThan(LimitMilliseconds), $"{title}: {result}");
        }
    }

    /// <summary>Repeats an action on another node until it has its effect, which it can have although the node's answer is late.</summary>
    public async Task ActUntilAsync(string title, Task effect)
    {
        string result = "There is no such button.";
        for (long begun = Stopwatch.GetTimestamp(); !effect.IsCompleted; await Task.WhenAny(effect, Task.Delay(200)))
        {
            Assert.That(Stopwatch.GetElapsedTime(begun).TotalMilliseconds, Is.LessThan(LimitMilliseconds), $"{title}: {result}");
            if (await page.Locator(ButtonOf(title)).EvaluateAllAsync<bool>("found => { found[0]?.click(); return found.length > 0; }"))
                (_, result, _) = await ConfirmAsync();
        }
    }

    public async ValueTask DisposeAsync()
    {
        await browser.DisposeAsync();
        playwright.Dispose();
    }

    private static string ButtonOf(string title) => $"main button[aria-label^='{title}']";

    private async Task<(string Preview, string Result, bool IsDone)> ConfirmAsync()
    {
        ILocator answer = page.Locator("dialog[open] .note:is(.info, .good, .bad)");
        string preview = await answer.InnerTextAsync();
        if (await page.Locator("dialog .note.info").IsVisibleAsync())
        {
            await page.Locator("dialog .primary").PressAsync("Enter");
            await SeeAsync("dialog .note:is(.good, .bad)");
        }

        (string result, bool isDone) = (await answer.InnerTextAsync(), await page.Locator("dialog .note.good").IsVisibleAsync());
        await page.Keyboard.PressAsync("Escape");
        await MissAsync("dialog[open]");
        return (preview, result, isDone);
    }

    private async Task WaitAsync(ILocator elements, WaitForSelectorState state)
    {
        try
        {
            await elements.First.WaitForAsync(new() { State = state });
        }
        catch (TimeoutException error)
        {
            Assert.Fail($"{error.Message}\n{string.Join('\n', Faults)}\nThe page says:\n{await page.Locator("main").InnerTextAsync()}");
        }
    }
}
