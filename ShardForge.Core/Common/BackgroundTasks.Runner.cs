namespace ShardForge.Common;

/// <summary>The one loop that runs all periodic jobs.</summary>
internal sealed partial class BackgroundTasks
{
    /// <summary>Runs a round after each pause, until the node stops.</summary>
    public Task RepeatAsync(string name, TimeSpan pause, Func<Task> round, CancellationToken stopping) =>
        RepeatAsync(new RecurringTask(name, pause, round), stopping);

    /// <summary>Registers a recurring task and runs its rounds, until it is done or the node stops.</summary>
    /// <returns>A task that ends after the last round, and never fails. The owner awaits it when it stops.</returns>
    public Task RepeatAsync(RecurringTask task, CancellationToken stopping) => Watch(task.Name, RunRoundsAsync(task, stopping));

    /// <summary>Runs work that has an end or its own waits, and starts it again a second after an exception.</summary>
    public Task RunToEndAsync(string name, Func<Task> work, CancellationToken stopping, Action<Exception>? onFailure = null) => RepeatAsync(
        new(name, TimeSpan.FromSeconds(1), work) { StartsAtOnce = true, IsDone = static () => true, OnFailure = onFailure }, stopping);

    private async Task RunRoundsAsync(RecurringTask task, CancellationToken stopping)
    {
        using PeriodicTimer? timer = task.Clock is null ? null : new(task.Pause(), LoopTime.ForJobs(task.Clock));
        Task? woken = task.WakeUp?.Invoke();
        for (bool pauses = !task.StartsAtOnce; !stopping.IsCancellationRequested; pauses = true)
        {
            bool hasPaused = false;
            try
            {
                if (pauses && timer is not null)
                    await timer.WaitForNextTickAsync(stopping).ConfigureAwait(false);
                else if (pauses)
                    await PauseAsync(task.Pause(), woken, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                hasPaused = true;
                if (stopping.IsCancellationRequested)
                    return;
                if (timer is not null && task.Pause() is var period && period != timer.Period)
                    timer.Period = period;
                woken = task.WakeUp?.Invoke();
                await task.Round().ConfigureAwait(false);
                if (!task.NotesSuccess)
                    NoteSuccess(task.Name);
                if (task.IsDone?.Invoke() != true)
                    continue;
                lock (_gate)
                    FindLocked(task.Name).IsDone = true;
                return;
            }
            catch (Exception error)
            {
                if (stopping.IsCancellationRequested)
                    return;
                Report(task, error);

                // The next pause may fail too, or be a wait inside the round. This one needs no memory, and keeps this loop from spinning.
                if (!hasPaused || error is OutOfMemoryException)
                    FullHeap.Pause();
            }
        }
    }

    private static Task PauseAsync(TimeSpan pause, Task? woken, CancellationToken stopping) =>
        woken is null ? LoopTime.NextRoundAsync(pause, stopping) : LoopTime.NextRoundAsync(pause, woken, stopping);

    private void Report(RecurringTask task, Exception error)
    {
        try
        {
            if (task.IsExpected?.Invoke(error) == true)
                return;
            try
            {
                task.OnFailure?.Invoke(error);
            }
            finally
            {
                NoteFailure(task.Name, error);
            }
        }
        catch (Exception)
        {
            // The report needs memory too. If the cause lasts, a later round reports it.
        }
    }
}
