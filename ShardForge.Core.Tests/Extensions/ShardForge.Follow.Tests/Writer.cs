using Npgsql;

namespace ShardForge.Tests.Follow;

/// <summary>An application that keeps writing, and reconnects after failures. Disposing it stops it between two transactions.</summary>
internal sealed class Writer : IAsyncDisposable
{
    private readonly Task _writing;
    private volatile bool _isStopped;
    private volatile int _count;

    public Writer(Database database, Func<Random, string> transaction)
        : this(database, (connection, random) => Database.RunAsync(connection, transaction(random)))
    {
    }

    public Writer(Database database, Func<NpgsqlConnection, Random, Task> transaction) => _writing = Task.Run(async () =>
    {
        Random random = new(Servers.Seed);
        while (!_isStopped)
        {
            try
            {
                await using NpgsqlConnection connection = new(database.ConnectionString);
                await connection.OpenAsync();
                for (; !_isStopped; _count++)
                {
                    await transaction(connection, random);
                    await Task.Delay(25);
                }
            }
            catch (Exception error) when (IsTransient(error))
            {
                await Task.Delay(200);
            }
        }
    });

    /// <summary>Waits for twenty more commits.</summary>
    public async Task WriteMoreAsync()
    {
        int count = _count + 20;
        await Database.UntilAsync(() => Task.FromResult(_count >= count || _writing.IsCompleted));
        if (_writing.IsFaulted)
            await _writing;
    }

    public async ValueTask DisposeAsync()
    {
        _isStopped = true;
        await _writing;
    }

    private static bool IsTransient(Exception? error) => error switch
    {
        PostgresException refusal => refusal.IsTransient || refusal.SqlState == PostgresErrorCodes.StatementCompletionUnknown,
        _ => error is NpgsqlException || (error is not null && IsTransient(error.InnerException)),
    };
}
