using RadLine;
using Spectre.Console;

namespace ShardForge.Cli.Sql;

/// <summary>Reads lines from a terminal with line editing, completion and a persistent history.</summary>
internal sealed class EditedLines : ILineSource
{
    private static readonly TimeSpan s_keyLook = TimeSpan.FromMilliseconds(50);

    private readonly ITextCompletion _completion;
    private readonly StatementHistory _history;

    /// <param name="words">Returns the words for tab completion.</param>
    /// <param name="history">The history, including that of earlier shells.</param>
    public EditedLines(Func<IEnumerable<string>> words, StatementHistory history)
    {
        _completion = new WordCompletion(words);
        _history = history;
    }

    public bool IsInteractive => true;

    public static bool IsSupported => LineEditor.IsSupported(AnsiConsole.Console);

    public async Task<string?> ReadAsync(string prompt, CancellationToken cancellationToken)
    {
        LineEditor editor = new() { Prompt = new LineEditorPrompt(Markup.Escape(prompt)), Completion = _completion };
        KeyBindings keys = editor.KeyBindings;
        keys.Add<PreviousHistoryCommand>(ConsoleKey.UpArrow);
        keys.Add<NextHistoryCommand>(ConsoleKey.DownArrow);
        keys.Add(ConsoleKey.D, ConsoleModifiers.Control, static () => new EndCommand());
        keys.Add(ConsoleKey.C, ConsoleModifiers.Control, static () => new DropLineCommand());
        foreach (string line in _history.Lines)
            editor.History.Add(line);
        Console.TreatControlCAsInput = true;
        try
        {
            string? read = await editor.ReadLine(cancellationToken);
            if (!string.IsNullOrWhiteSpace(read))
                _history.Add(read);
            return read;
        }
        finally
        {
            Console.TreatControlCAsInput = false;
        }
    }

    // Ctrl+C is read as a key instead of a signal, so that it cancels the statement and not the shell.
    public async Task RunAsync(Func<CancellationToken, Task> statement, CancellationToken cancellationToken)
    {
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Console.TreatControlCAsInput = true;
        try
        {
            Task running = statement(stop.Token);
            while (!running.IsCompleted)
            {
                if (Console.KeyAvailable && Console.ReadKey(intercept: true) is { Key: ConsoleKey.C, Modifiers: ConsoleModifiers.Control })
                    await stop.CancelAsync();
                await Task.WhenAny(running, Task.Delay(s_keyLook, CancellationToken.None));
            }

            await running;
        }
        finally
        {
            Console.TreatControlCAsInput = false;
        }
    }

    /// <summary>Ends the input when Ctrl+D is pressed on an empty line.</summary>
    private sealed class EndCommand : LineEditorCommand
    {
        public override void Execute(LineEditorContext context)
        {
            if (context.Buffer.Length == 0)
                context.Submit(SubmitAction.Cancel);
        }
    }

    private sealed class DropLineCommand : LineEditorCommand
    {
        public override void Execute(LineEditorContext context)
        {
            context.Buffer.Clear(0, context.Buffer.Length);
            context.Buffer.Move(0);
        }
    }

    private sealed class WordCompletion(Func<IEnumerable<string>> words) : ITextCompletion
    {
        public IEnumerable<string>? GetCompletions(string prefix, string word, string suffix) =>
            words().Where(known => word.Length > 0 && known.StartsWith(word, StringComparison.OrdinalIgnoreCase));
    }
}
