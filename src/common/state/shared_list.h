// SharedList is a list with value semantics whose copies can share the elements that none of them has changed. Each
// thread of the control plane has its own copy of all tenants, which would otherwise take megabytes. If an element has
// a function shared_parts() that returns a list of its own, the elements of that list are shared one by one too.
//
// Only share() makes elements shared. A function that returns a mutable reference first gives the list its own copy of
// that element. A const reference from before that moment stays valid, but does not see the change. Iteration never
// copies, so it is read-only.
//
// A reference is valid until its element is removed, share() is called, or an unrelated list is assigned. As with
// std::vector, several threads may read one list, and different copies need no common lock.

#pragma once

#include <algorithm>
#include <iterator>
#include <memory>
#include <vector>

namespace helium::state {

template <typename T>
class SharedList {
  struct Slot {
    const std::shared_ptr<const T>* shared = nullptr;  // Points into shared_. It is used only if `own` is null.
    std::unique_ptr<T> own{};
    const T& get() const { return own ? *own : **shared; }
  };

 public:
  using value_type = T;
  struct const_iterator {
    using iterator_category = std::forward_iterator_tag;
    using value_type = T;
    using difference_type = std::ptrdiff_t;
    const Slot* slot = nullptr;
    const T& operator*() const { return slot->get(); }
    const T* operator->() const { return &slot->get(); }
    const_iterator& operator++() { return ++slot, *this; }
    const_iterator operator++(int) { return {slot++}; }
    bool operator==(const const_iterator&) const = default;
  };

  SharedList() = default;
  SharedList(std::initializer_list<T> elements) {
    for (const T& element : elements) push_back(element);
  }
  SharedList(const SharedList& other) { *this = other; }
  SharedList(SharedList&&) = default;
  SharedList& operator=(SharedList&&) = default;
  // Assigns to this list's own elements in place, so that references to them stay valid.
  SharedList& operator=(const SharedList& other) {
    shared_ = other.shared_;
    slots_.resize(other.size());
    for (size_t i = 0; i < size(); ++i) {
      slots_[i].shared = other.slots_[i].shared;
      if (slots_[i].own)
        *slots_[i].own = other[i];
      else if (other.slots_[i].own)
        slots_[i] = make_slot(other[i]);
    }
    return *this;
  }
  bool operator==(const SharedList& other) const {
    return std::equal(begin(), end(), other.begin(), other.end(),
                      [](const T& a, const T& b) { return &a == &b || a == b; });
  }

  size_t size() const { return slots_.size(); }
  bool empty() const { return slots_.empty(); }
  const_iterator begin() const { return {slots_.data()}; }
  const_iterator end() const { return {slots_.data() + size()}; }
  const T& operator[](size_t index) const { return slots_[index].get(); }
  const T& at(size_t index) const { return slots_.at(index).get(); }
  const T& front() const { return at(0); }

  T& operator[](size_t index) {
    if (!slots_[index].own) slots_[index] = make_slot(slots_[index].get());
    return *slots_[index].own;
  }
  const T& back() const { return at(size() - 1); }
  T& back() { return (*this)[size() - 1]; }
  // Returns mutable references to all elements.
  std::vector<std::reference_wrapper<T>> change_all() {
    return change_if([](const T&) { return true; });
  }
  // Like change_all(), but only for the elements that meet the condition.
  std::vector<std::reference_wrapper<T>> change_if(const auto& condition) {
    std::vector<std::reference_wrapper<T>> found;
    for (size_t i = 0; i < size(); ++i)
      if (condition(slots_[i].get())) found.emplace_back((*this)[i]);
    return found;
  }
  void erase_if(const auto& condition) {
    std::erase_if(slots_, [&](const Slot& slot) { return condition(slot.get()); });
  }
  T& emplace_back(T element = {}) { return *slots_.emplace_back(make_slot(std::move(element))).own; }
  void push_back(T element) { emplace_back(std::move(element)); }
  void erase(size_t index) { slots_.erase(slots_.begin() + static_cast<std::ptrdiff_t>(index)); }

  // Lets later copies of this list share all its elements.
  void share() {
    if (allocations_ == 0) return;
    if constexpr (kHasParts) {
      for (Slot& slot : slots_)
        if (slot.own) slot.own->shared_parts().share();
    }
    auto shared = std::make_shared<std::vector<std::shared_ptr<const T>>>();
    shared->reserve(size());
    for (Slot& slot : slots_)
      slot.shared = slot.own ? &shared->emplace_back(std::move(slot.own)) : &shared->emplace_back(*slot.shared);
    shared_ = std::move(shared);
    allocations_ = 0;
  }
  // Returns an upper bound on the number of elements that are not shared.
  size_t unshared_count() const {
    size_t count = allocations_;
    if constexpr (kHasParts) {
      for (size_t i = 0; allocations_ > 0 && i < size(); ++i)
        if (slots_[i].own) count += slots_[i].own->shared_parts().unshared_count();
    }
    return count;
  }

 private:
  static constexpr bool kHasParts = requires(T element) { element.shared_parts(); };

  Slot make_slot(T element) {
    ++allocations_;
    return {.own = std::make_unique<T>(std::move(element))};
  }

  std::shared_ptr<const std::vector<std::shared_ptr<const T>>> shared_;
  std::vector<Slot> slots_;
  size_t allocations_ = 0;  // Counted since the last share().
};

}  // namespace helium::state
