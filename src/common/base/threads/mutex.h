// A mutex, a scoped lock and a condition variable that clang's thread-safety analysis can check. They are thin wrappers
// of the standard types, which have no annotations in libstdc++.
//
// Mark each member that a mutex protects with GUARDED_BY(mutex_), and each function or lambda that must be called with
// the mutex locked with REQUIRES(mutex_). The sanitizer builds use clang, and fail if an access lacks its lock. With
// g++, the macros expand to nothing.
// Source: clang 19, "Thread Safety Analysis".

#pragma once

#include <chrono>
#include <condition_variable>
#include <mutex>

#ifdef __clang__
#define HELIUM_THREAD_ANNOTATION(x) __attribute__((x))
#else
#define HELIUM_THREAD_ANNOTATION(x)
#endif

// Abseil, which gRPC's headers include, defines the following three macros with the same meaning as this header does.
// Undefine them to avoid a redefinition.
#undef GUARDED_BY
#undef PT_GUARDED_BY
#undef NO_THREAD_SAFETY_ANALYSIS

// The member may be accessed only while the mutex is locked.
#define GUARDED_BY(mutex) HELIUM_THREAD_ANNOTATION(guarded_by(mutex))
// The object that the member points to may be accessed only while the mutex is locked.
#define PT_GUARDED_BY(mutex) HELIUM_THREAD_ANNOTATION(pt_guarded_by(mutex))
// The caller must hold the mutexes.
#define REQUIRES(...) HELIUM_THREAD_ANNOTATION(requires_capability(__VA_ARGS__))
// The caller must not hold the mutexes.
#define EXCLUDES(...) HELIUM_THREAD_ANNOTATION(locks_excluded(__VA_ARGS__))
// The function returns with the mutexes locked.
#define ACQUIRE(...) HELIUM_THREAD_ANNOTATION(acquire_capability(__VA_ARGS__))
// The function unlocks the mutexes.
#define RELEASE(...) HELIUM_THREAD_ANNOTATION(release_capability(__VA_ARGS__))
// Turns off the analysis of one function. A comment must say why the function is safe.
#define NO_THREAD_SAFETY_ANALYSIS HELIUM_THREAD_ANNOTATION(no_thread_safety_analysis)

namespace helium {

// A non-recursive mutex.
class HELIUM_THREAD_ANNOTATION(capability("mutex")) Mutex {
 public:
  void lock() ACQUIRE() { mutex_.lock(); }
  void unlock() RELEASE() { mutex_.unlock(); }
  bool try_lock() HELIUM_THREAD_ANNOTATION(try_acquire_capability(true)) { return mutex_.try_lock(); }

  // Tells the analysis that the caller holds the mutex, where the analysis cannot see that. Checks nothing at run time.
  void assume_held() const HELIUM_THREAD_ANNOTATION(assert_capability(this)) {}

 private:
  friend class MutexLock;
  std::mutex mutex_;
};

// Holds a mutex until the end of the scope. It can be unlocked and locked again in between.
class HELIUM_THREAD_ANNOTATION(scoped_lockable) MutexLock {
 public:
  explicit MutexLock(Mutex& mutex) ACQUIRE(mutex) : lock_(mutex.mutex_) {}
  // Tries to lock the mutex without waiting. The caller must check owns_lock(), because clang's thread-safety analysis
  // assumes that the attempt succeeded.
  MutexLock(Mutex& mutex, std::try_to_lock_t) ACQUIRE(mutex) : lock_(mutex.mutex_, std::try_to_lock) {}
  // Does not lock the mutex yet.
  MutexLock(Mutex& mutex, std::defer_lock_t) EXCLUDES(mutex) : lock_(mutex.mutex_, std::defer_lock) {}
  MutexLock(MutexLock&&) = default;
  ~MutexLock() RELEASE() {}

  void lock() ACQUIRE() { lock_.lock(); }
  void unlock() RELEASE() { lock_.unlock(); }
  bool try_lock() HELIUM_THREAD_ANNOTATION(try_acquire_capability(true)) { return lock_.try_lock(); }
  bool owns_lock() const { return lock_.owns_lock(); }

 private:
  friend class CondVar;
  std::unique_lock<std::mutex> lock_;
};

// A condition variable for a MutexLock. The functions behave like those of std::condition_variable. A predicate runs
// with the mutex locked, so write it as `[&]() REQUIRES(mutex_) { ... }`.
class CondVar {
 public:
  void notify_one() { cv_.notify_one(); }
  void notify_all() { cv_.notify_all(); }

  template <typename... Predicate>
  void wait(MutexLock& lock, Predicate... predicate) {
    cv_.wait(lock.lock_, predicate...);
  }
  template <typename Duration, typename... Predicate>
  auto wait_for(MutexLock& lock, const Duration& timeout, Predicate... predicate) {
    return cv_.wait_for(lock.lock_, timeout, predicate...);
  }
  template <typename TimePoint, typename... Predicate>
  auto wait_until(MutexLock& lock, const TimePoint& deadline, Predicate... predicate) {
    return cv_.wait_until(lock.lock_, deadline, predicate...);
  }

 private:
  std::condition_variable cv_;
};

}  // namespace helium
